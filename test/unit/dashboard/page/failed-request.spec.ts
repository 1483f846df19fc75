import { describe, expect, it } from '@jest/globals';
import { explainFailure } from '../../../../lib/dashboard/page/failed-request.js';

function explain(type: string, body: string): Promise<string> {
  return explainFailure(new Response(body, { status: 403, headers: { 'content-type': type } }), { 403: 'not allowed' });
}

describe('The explanation of a failed request', () => {
  it.each([
    ['application/json', '{"message":"No token.","error":"Forbidden"}'],
    ['application/json', '{"message":["No token"]}'],
    ['application/json', '{"error":"No token"}'],
    ['application/problem+json', '{"detail":"No token"}'],
    ['text/html', 'No token'],
  ])('quotes the reason in %s %s', async (type, body) => {
    expect(await explain(type, body)).toBe('the server responded with 403, "No token"');
  });

  it.each([
    ['application/json', '{"message":"Forbidden resource"}'],
    ['application/json', '{'],
    ['text/html', '<!doctype html><p>Error'],
  ])('explains the status for %s %s', async (type, body) => {
    expect(await explain(type, body)).toBe('not allowed');
  });

  it('shortens a long reason', async () => {
    expect(await explain('text/plain', 'x'.repeat(5000))).toMatch(/"x{300}…"$/);
  });
});
