import { Body, Get, Headers, Next, Param, Query, Res, Sse } from '@nestjs/common';
import { isServerSentEvents, requestField } from '../../internals/handler-metadata.js';
import type { Requirement } from '../../internals/requirements.js';
import { canAddRouteArguments, canMapInterceptors } from './locked-routes.js';
import { isRouteHandler, readRouteParameters } from './route-parameters.js';

export const requirements: readonly Requirement[] = [
  {
    packageName: '@nestjs/core',
    effect: 'A locked route without `@Res()` fails if it returns a stream, and keeps waiting after a disconnect.',
    isMet: canAddRouteArguments,
  },
  {
    packageName: '@nestjs/core',
    effect: 'A locked route releases its lock before an interceptor has committed its work.',
    isMet: canMapInterceptors,
  },
  {
    packageName: '@nestjs/common',
    effect: 'A route handler can release its lock before its response is sent, and `once` can miss a failed request.',
    isMet: knowsRouteMetadata,
  },
];

/** Applies the decorators of Nest to a method, and reads their metadata back. */
function knowsRouteMetadata(): boolean {
  class Sample {
    handle(): void {}
    stream(): void {}
  }
  const { prototype } = Sample;
  const { handle, stream } = Object.getOwnPropertyDescriptors(prototype);
  Get()(prototype, 'handle', handle);
  Sse()(prototype, 'stream', stream);
  const parameters = [Res({ passthrough: true }), Next(), Body('name'), Param('id'), Query('page'), Headers('tenant')];
  parameters.forEach((decorate, index) => decorate(prototype, 'handle', index));
  const { responseIndex, nextIndex, isSentByHandler } = readRouteParameters(Sample, 'handle');
  const knowsResponse = responseIndex === 0 && nextIndex === 1 && !isSentByHandler;
  return (
    isRouteHandler(handle.value!) &&
    isServerSentEvents(stream.value!) &&
    knowsResponse &&
    [2, 3, 4, 5].every((index) => requestField(handle.value!, Sample, 'handle', index, []) !== undefined)
  );
}
