//! Additional VMs that start in the background on an existing guest's RAM.

/// A real or simulated standby VM `V`, with its preallocated resources `T`.
pub trait Standby<V, T> {
    /// Returns the result of the startup, or `None` while it is in progress.
    fn outcome(&mut self) -> Option<Result<(), String>>;

    /// Returns the standby VM and its resources. The previous guest must be permanently stopped.
    ///
    /// # Panics
    /// Panics unless `outcome` has reported success.
    fn into_parts(self) -> (V, T);
}

/// A real or simulated test restore.
pub trait TestRestore {
    /// What the log calls this test.
    const NAME: &str = "test restore";

    /// Loads `device_state`, which must match the current RAM. Call this once. RAM must not change until the result is
    /// ready.
    fn load(&mut self, device_state: Vec<u8>);

    /// Returns the result, or `None` while the test is running.
    fn verdict(&mut self) -> Option<Result<(), String>>;
}
