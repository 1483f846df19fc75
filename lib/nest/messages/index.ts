import { argumentConflict, lockParameters } from '../decorators/lock-parameter.decorators.js';
import type { Feature } from '../feature.js';
import { warnOfVersion } from '../internals/unsupported-version.js';
import { describeMethod, handlerOf, isOverridden, misuse, oncePerMethod, type LockedMethod } from '../locked-method.js';
import {
  hasUnknownMessageMetadata,
  isGatewayHandler,
  isGrpcMethod,
  isMicroserviceHandler,
  receivesAllMessageArguments,
} from './internals/message-metadata.js';
import { messageCaller } from './message-call.js';

/** The handlers of microservices and gateways. `MessageServers` has their part of the shutdown. */
export const messages: Feature = {
  checkMethod,
  findCaller: oncePerMethod((method) => (isMicroserviceHandler(handlerOf(method)) ? messageCaller : undefined)),
};

function checkMethod(method: LockedMethod, classPrototype: object): void {
  const { prototype, name } = method;
  const handler = handlerOf(method);
  const parameters = lockParameters(prototype).get(name);
  const first = parameters?.find(({ index }) => index === 0);
  if (first && receivesAllMessageArguments(handler, prototype.constructor, name))
    throw argumentConflict(describeMethod(prototype, name), first);
  if (hasUnknownMessageMetadata(handler)) {
    const effect =
      'A message without a field of the lock key gets an internal error, instead of the name of the field.';
    warnOfVersion('@nestjs/microservices or @nestjs/websockets', effect);
  }
  if (method.once === undefined || isOverridden(method, classPrototype)) return;
  if (isGatewayHandler(handler) || isGrpcMethod(handler)) {
    const remedy =
      'with `once`, a gateway or a gRPC method leaves a repeat without an answer, and counts some failures as done. ' +
      'Put `once` on a service: move this @WithLock to an async method that throws if it fails, and call that from the handler.';
    throw misuse(method, remedy);
  }
}
