import { describe, expect, it } from '@jest/globals';
import type { HttpException } from '@nestjs/common';
import { type DashboardRequest, parseJobRequest, parseReleaseRequest } from '../../../lib/dashboard/request-checks.js';

const body = { key: 'job:billing' };
const headers = {
  host: 'admin.example:8443',
  'content-type': 'application/json',
  'content-length': '21',
  'x-lock-dashboard': 'release',
};

function statusOf(request: DashboardRequest): number | string {
  try {
    return parseReleaseRequest(request).key;
  } catch (error) {
    return (error as HttpException).getStatus();
  }
}

describe('parseReleaseRequest', () => {
  it.each([
    ['a client that is no browser', {}],
    ['the page itself', { 'sec-fetch-site': 'same-origin', origin: 'https://admin.example:8443' }],
    ['the page itself, in a browser that sends only the origin', { origin: 'http://admin.example:8443' }],
    [
      'the page itself, behind a proxy that changes the host',
      { 'sec-fetch-site': 'same-origin', origin: 'https://locks.example' },
    ],
    [
      'the page itself, on HTTP/2, in a browser that sends only the origin',
      { origin: 'https://admin.example:8443', ':authority': 'admin.example:8443', host: undefined },
    ],
    ['a host in mixed case', { origin: 'https://admin.example:8443', host: 'Admin.Example:8443' }],
    ['a client that adds a charset to the content type', { 'content-type': 'application/json; charset=utf-8' }],
  ])('accepts a request from %s', (_, more) => {
    expect(statusOf({ headers: { ...headers, ...more }, body })).toBe('job:billing');
  });

  it.each([
    ['another site', { 'sec-fetch-site': 'cross-site' }, 403],
    ['another site that shares the domain', { 'sec-fetch-site': 'same-site' }, 403],
    ['the address bar', { 'sec-fetch-site': 'none' }, 403],
    ['another origin, in a browser that sends only the origin', { origin: 'https://evil.example' }, 403],
    ['another port', { origin: 'https://admin.example' }, 403],
    ['an opaque origin', { origin: 'null' }, 403],
    ['an origin with the same beginning', { origin: 'https://admin.example:8443.evil.example' }, 403],
    ['a form', { 'content-type': 'application/x-www-form-urlencoded' }, 415],
    ['a form of plain text', { 'content-type': 'text/plain' }, 415],
    ['a client that sends application/jsonp', { 'content-type': 'application/jsonp' }, 415],
    ['a client that sends no content type', { 'content-type': undefined }, 415],
    ['a client that does not send the header', { 'x-lock-dashboard': undefined }, 403],
    ['a client that sends another value in the header', { 'x-lock-dashboard': 'yes' }, 403],
    ['a client that sends a large body', { 'content-length': '4097' }, 413],
    ['a client that sends no length', { 'content-length': undefined }, 411],
    ['a client that sends an invalid length', { 'content-length': 'NaN' }, 411],
  ])('refuses a request from %s', (_, more, status) => {
    expect(statusOf({ headers: { ...headers, ...more }, body })).toBe(status);
  });

  it.each([
    [undefined],
    [null],
    ['job'],
    [{}],
    [{ key: 5 }],
    [{ key: '' }],
    [{ key: 'x'.repeat(513) }],
    [{ key: ['a'] }],
    [{ key: 'a', holderId: 5 }],
    [{ key: 'a', id: 'abc' }],
  ])('refuses the body %j', (wrong) => {
    expect(statusOf({ headers, body: wrong })).toBe(400);
  });

  it('accepts the longest possible key', () => {
    const longest = JSON.stringify({ key: '\u0001'.repeat(512), holderId: '12345678' });
    const sent = { ...headers, 'content-length': String(Buffer.byteLength(longest)) };
    expect(statusOf({ headers: sent, body: JSON.parse(longest) })).toBe('\u0001'.repeat(512));
  });

  it('returns the expected holder', () => {
    expect(parseReleaseRequest({ headers, body: { key: 'a', holderId: 'abc' } })).toEqual({
      key: 'a',
      holderId: 'abc',
    });
  });

  it('does not repeat the key in an error', () => {
    try {
      parseReleaseRequest({ headers, body: { key: 'secret'.repeat(100) } });
    } catch (error) {
      expect(JSON.stringify((error as HttpException).getResponse())).not.toContain('secret');
    }
    expect.assertions(1);
  });
});

describe('A request for scheduled times', () => {
  it.each([
    { action: 'retry', scheduledAt: 1000 },
    { action: 'resolve', scheduledAt: 1000 },
    { action: 'retry', at: 1000 },
    { action: 'resolve', first: 1000, last: 1000 },
    { action: 'retry', first: 1000, last: 2000 },
  ])('can be %j', (fields) => {
    const body = { name: 'Jobs.report', ...fields };
    expect(parseJobRequest({ headers, body })).toEqual(body);
  });

  it.each([
    { action: 'retry', at: '1000' },
    { action: 'retry', first: 2000, last: 1000 },
    { action: 'resolve', at: 1000 },
    { action: 'resolve', first: 1000 },
    { action: 'resolve', first: 2000, last: 1000 },
    { action: 'resolve', first: 1000, last: 1e20 },
  ])('cannot be %j', (fields) => {
    expect(() => parseJobRequest({ headers, body: { name: 'Jobs.report', ...fields } })).toThrow('"first" and "last"');
  });
});

describe('A request to forget a job', () => {
  const forget = { action: 'forget', name: 'Jobs.report' };

  it('needs a name, but no time', () => {
    expect(parseJobRequest({ headers, body: forget })).toEqual(forget);
    expect(() => parseJobRequest({ headers, body: { action: 'forget' } })).toThrow('"action": "forget"');
  });

  it.each([
    [{ 'sec-fetch-site': 'cross-site' }, 'Only the page of the dashboard'],
    [{ 'x-lock-dashboard': undefined }, 'Send the header'],
  ])('is refused with the headers %j', (changed, message) => {
    expect(() => parseJobRequest({ headers: { ...headers, ...changed }, body: forget })).toThrow(message);
  });
});
