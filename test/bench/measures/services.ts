// Measures nginx, Redis and bulk TCP throughput.
import { bulk, http as requests, redis as commands } from '../loads.js';
import { alternate } from '../rounds.js';
import type { GuestBenchmark } from './benchmark.js';

export const bulkTransfer: GuestBenchmark = {
  name: 'bulk',
  title: 'bulk transfer each way',
  on: 'debian',
  async run({ testbed, subjects }, settings, results) {
    const medians: number[] = [];
    for (const way of ['send', 'receive'] as const) {
      const found = await alternate(settings.rounds, subjects, ({ address }) =>
        bulk(testbed, settings, address, way),
      );
      medians.push(results.compared(`bulk, client ${way}s`, 'MB/s', found).median);
    }
    results.figure('bulk_ratio', Math.min(...medians));
  },
};

export const http: GuestBenchmark = {
  name: 'http',
  title: 'HTTP requests (nginx, a page of 1 KiB)',
  on: 'debian',
  async run({ testbed, subjects }, settings, results) {
    const found = await alternate(settings.rounds, subjects, ({ address }) =>
      requests(testbed, settings, address),
    );
    results.figure('http_ratio', results.compared('HTTP, 16 connections', 'requests/s', found).median);
  },
};

export const redis: GuestBenchmark = {
  name: 'redis',
  title: 'redis-benchmark, SET and GET',
  on: 'debian',
  async run({ testbed, subjects }, settings, results) {
    const found = await alternate(settings.rounds, subjects, ({ address }) =>
      commands(testbed, settings, address),
    );
    const medians = ['SET', 'GET'].map((kind) => {
      const rates = new Map(
        [...found].map(([name, rounds]) => [name, rounds.map((one) => one.get(kind) ?? NaN)]),
      );
      return results.compared(`redis ${kind}, 16 connections`, 'requests/s', rates).median;
    });
    results.figure('redis_ratio', Math.min(...medians));
  },
};
