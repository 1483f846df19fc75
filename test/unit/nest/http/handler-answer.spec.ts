import { describe, expect, it } from '@jest/globals';
import { HttpException } from '@nestjs/common';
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

  it.each<[unknown, boolean]>([
    [undefined, false],
    ['route', false],
    ['router', false],
    [new HttpException('See the receipt.', 303), false],
    [new HttpException('Declined.', 402), true],
    [new Error('Declined.'), true],
  ])('is an error only if `next` gets one: %s', (argument, isError) => {
    const answer = new HandlerAnswer(() => false);
    answer.watchNext(() => undefined)(argument);
    expect(answer.isError).toBe(isError);
  });

  it('can still break off after other code has written between its parts', () => {
    const response = new ServerResponse(new IncomingMessage(new Socket()));
    let isOtherCode = false;
    const answer = new HandlerAnswer(() => isOtherCode);
    answer.watchResponse(response);
    response.write('first row');
    isOtherCode = true;
    response.write('heartbeat');
    isOtherCode = false;
    response.end('last row');
    expect(answer.isWhole).toBe(false);
  });
});
