//! Liveness check: service must always recover.
//!
//! From every reachable state, protocol steps and repairs alone must lead to a guest that releases output. Every fair run
//! then recovers. Checking only terminal states would miss livelocks. The `eventually` property of stateright can miss both
//! deadlocks and livelocks where paths join.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

use stateright::Model;

use super::Cluster;
use super::action::Action;
use super::properties::has_service;
use super::state::State;

/// A model that separates its new failures from the steps that a fair run eventually takes.
pub trait Fair: Model<State: Copy + Eq + Hash, Action: Copy> {
    fn steps(&self, state: &Self::State, actions: &mut Vec<Self::Action>);
    fn events(&self, state: &Self::State, actions: &mut Vec<Self::Action>);
}

impl Fair for Cluster {
    fn steps(&self, state: &State, actions: &mut Vec<Action>) {
        Self::steps(self, state, actions);
    }

    fn events(&self, state: &State, actions: &mut Vec<Action>) {
        Self::events(self, state, actions);
    }
}

/// All reachable states, each with the action that first reached it and its failure-free predecessors.
pub struct Graph<M: Model> {
    states: Vec<M::State>,
    reached: Vec<Option<(u32, M::Action)>>,
    predecessors: Vec<Vec<u32>>,
}

impl Graph<Cluster> {
    /// The shortest path to a state from which service cannot recover.
    pub fn path_to_no_service(&self) -> Option<(Vec<Action>, State)> {
        self.path_to_dead_end(has_service)
    }
}

impl<M: Fair> Graph<M> {
    pub fn of(cluster: &M) -> Self {
        let mut graph = Self {
            states: Vec::new(),
            reached: Vec::new(),
            predecessors: Vec::new(),
        };
        let mut numbers = HashMap::new();
        let mut open = VecDeque::new();
        for state in cluster.init_states() {
            let number = graph.add(&mut numbers, state, None);
            open.push_back(number);
        }
        let mut actions = Vec::new();
        while let Some(from) = open.pop_front() {
            let state = graph.states[from as usize];
            cluster.steps(&state, &mut actions);
            let steps = actions.len();
            cluster.events(&state, &mut actions);
            for (index, action) in actions.drain(..).enumerate() {
                let Some(next) = cluster.next_state(&state, action) else {
                    continue;
                };
                let known = numbers.get(&next).copied();
                if !cluster.within_boundary(&next) {
                    continue;
                }
                let number = known.unwrap_or_else(|| {
                    open.push_back(
                        u32::try_from(graph.states.len()).expect("states are counted in 32 bits"),
                    );
                    graph.add(&mut numbers, next, Some((from, action)))
                });
                if index < steps {
                    graph.predecessors[number as usize].push(from);
                }
            }
        }
        graph
    }

    fn add(
        &mut self,
        numbers: &mut HashMap<M::State, u32>,
        state: M::State,
        reached: Option<(u32, M::Action)>,
    ) -> u32 {
        let number = u32::try_from(self.states.len()).expect("states are counted in 32 bits");
        numbers.insert(state, number);
        self.states.push(state);
        self.reached.push(reached);
        self.predecessors.push(Vec::new());
        number
    }

    pub fn len(&self) -> usize {
        self.states.len()
    }

    /// The shortest path to a state from which no fair steps lead to `goal`.
    pub fn path_to_dead_end(
        &self,
        goal: fn(&M::State) -> bool,
    ) -> Option<(Vec<M::Action>, M::State)> {
        let mut leads_to_goal: Vec<bool> = self.states.iter().map(goal).collect();
        let mut open: Vec<usize> = (0..self.states.len())
            .filter(|&number| leads_to_goal[number])
            .collect();
        while let Some(number) = open.pop() {
            for &from in &self.predecessors[number] {
                if !std::mem::replace(&mut leads_to_goal[from as usize], true) {
                    open.push(from as usize);
                }
            }
        }
        let lost = leads_to_goal.iter().position(|leads| !leads)?;
        let mut path = Vec::new();
        let mut at = lost;
        while let Some((from, action)) = self.reached[at] {
            path.push(action);
            at = from as usize;
        }
        path.reverse();
        Some((path, self.states[lost]))
    }
}
