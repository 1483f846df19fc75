import { describe, expect, it } from '@jest/globals';
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { HandlerAnswer } from '../../../../lib/nest/http/handler-answer.js';

describe('The answer of a route handler', () => {
  it('does not count if `end` throws, so that the error which the handler passes on does', () => {
    const response = new ServerResponse(new IncomingMessage(new Socket()));
    const answer = new HandlerAnswer(() => false);
    answer.watchResponse(response);
    expect(() => response.end({ total: 3 })).toThrow(TypeError);
    expect(answer.isWhole).toBe(false);
    answer.watchNext(() => undefined)(new Error('The body is invalid.'));
    expect(answer.isError).toBe(true);
  });
});
