import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { isIP } from 'node:net';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { METRICS_CONTENT_TYPE } from './metrics.js';

export interface ListenAddress {
  readonly host: string;
  readonly port: number;
}

/** Parses `PORT`, `IPV4:PORT` or `[IPV6]:PORT`. The default address is loopback. @throws AgentError unknown-command */
export function parseListenAddress(text: string): ListenAddress {
  const [, ipv6, ipv4, digits] = /^(?:\[(.+)\]:|([\d.]+):)?(\d{1,5})$/.exec(text) ?? [];
  const [host, port] = [ipv6 ?? ipv4 ?? '127.0.0.1', Number(digits)];
  if (isIP(host) !== 0 && port <= 65_535) return { host, port };
  throw new AgentError(
    'unknown-command',
    `invalid --listen "${quote(text)}": use PORT, IPV4:PORT or [IPV6]:PORT`,
  );
}

/**
 * Serves GET /metrics. Concurrent requests share one collection, so that clients cannot overload the cluster daemons.
 * @throws AgentError unavailable: the address cannot be bound
 */
export async function serveMetrics(
  { host, port }: ListenAddress,
  collect: () => Promise<string>,
): Promise<Server> {
  let running: Promise<string> | undefined;
  const server = createServer((request, response) => {
    const reply = (status: number, body: string, type = 'text/plain; charset=utf-8') => {
      response.writeHead(status, { 'Content-Type': type }).end(body);
    };
    if (request.url?.split('?')[0] !== '/metrics') reply(404, 'the metrics are at /metrics\n');
    else if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.setHeader('Allow', 'GET, HEAD');
      reply(405, 'use GET\n');
    } else {
      running ??= collect().finally(() => (running = undefined));
      running.then(
        (text) => {
          reply(200, text, METRICS_CONTENT_TYPE);
        },
        (error: unknown) => {
          reply(500, `failed to collect the metrics: ${messageOf(error)}\n`);
        },
      );
    }
  });
  server.maxConnections = limits.metrics_connections;
  server.timeout = limits.metrics_idle_ms;
  try {
    await once(server.listen(port, host), 'listening');
  } catch (error) {
    const why = systemCodeOf(error) ?? messageOf(error);
    throw new AgentError(
      'unavailable',
      `failed to listen on ${host} port ${port} (${why}): choose another --listen`,
      {
        cause: error,
      },
    );
  }
  return server;
}
