import { once } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { onTestFinished } from '../../../support/on-test-finished.js';
import type { Instance } from './programs.js';

/** A span, a reported error or a log line. */
export interface Entry {
  readonly name: string;
  /** The number of its trace or request. */
  readonly caller: number | undefined;
  readonly id?: string;
  readonly parentId?: string;
  readonly hasFailed?: boolean;
}

export interface Export {
  readonly path: string;
  readonly body: Buffer;
}

/** Starts the loopback server to which a tracer exports. */
export async function startCollector(): Promise<{ url: string; exports: Export[] }> {
  const exports: Export[] = [];
  const server = createServer((request, response) => {
    const keep = (body: Buffer): void => {
      const isCompressed = request.headers['content-encoding'] === 'gzip';
      exports.push({ path: request.url!, body: isCompressed ? gunzipSync(body) : body });
      response.setHeader('content-type', 'application/json').end('{}');
    };
    buffer(request).then(keep, () => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, exports };
}

/** The headers with which each tracer continues the trace with this number. */
export function headersOf(caller: number): Record<string, string> {
  const [trace, parent] = [caller.toString(16).padStart(32, '0'), '1'.padStart(16, '0')];
  return {
    traceparent: `00-${trace}-${parent}-01`,
    'sentry-trace': `${trace}-${parent}-1`,
    'x-request-id': String(caller),
  };
}

/** Returns undefined for a trace that the program has started by itself, which has a random id. */
function callerOf(traceId: string | undefined): number | undefined {
  const number = Number.parseInt(traceId ?? '', 16);
  return number < 1000 ? number : undefined;
}

export function readSentry(exports: Export[]): Entry[] {
  const items = exports.flatMap(({ body }) => String(body).split('\n').filter(Boolean)).map((line) => JSON.parse(line));
  const errors = items
    .filter((item) => item.exception)
    .map((item) => ({
      name: `error: ${item.exception.values[0].value}`,
      caller: callerOf(item.contexts.trace.trace_id),
    }));
  const spans = items
    .flatMap((item) => item.items ?? [])
    .filter((span) => span.name && span.span_id)
    .map((span) => ({
      name: span.name,
      caller: callerOf(span.trace_id),
      id: span.span_id,
      parentId: span.parent_span_id,
      hasFailed: span.status !== 'ok',
    }));
  return [...errors, ...spans];
}

export function readDatadog(exports: Export[], { folder }: Instance): Entry[] {
  const { decode } = createRequire(join(folder, 'package.json'))('@msgpack/msgpack');
  return exports
    .filter(({ path }) => path === '/v0.4/traces')
    .flatMap(({ body }) => decode(body, { useBigInt64: true }).flat())
    .map((span) => ({
      name: span.resource,
      caller: callerOf(span.trace_id.toString(16)),
      id: String(span.span_id),
      parentId: String(span.parent_id),
      hasFailed: Boolean(span.error),
    }));
}

export function readOtlp(exports: Export[]): Entry[] {
  return exports
    .flatMap(({ body }) => JSON.parse(String(body)).resourceSpans)
    .flatMap(({ scopeSpans }) => scopeSpans)
    .flatMap(({ spans }) => spans)
    .map((span) => ({
      name: span.name,
      caller: callerOf(span.traceId),
      id: span.spanId,
      parentId: span.parentSpanId,
      hasFailed: span.status?.code === 2,
    }));
}

export function readPino(_exports: Export[], { lines }: Instance): Entry[] {
  return lines
    .filter((line) => line.startsWith('{'))
    .map((line) => JSON.parse(line))
    .map(({ msg, req, err }) => ({ name: msg, caller: req && Number(req.id), hasFailed: err !== undefined }));
}
