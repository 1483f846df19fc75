import { isMessageHandler, PATTERN_HANDLER_METADATA, ROUTE_ARGS_METADATA } from '../../internals/handler-metadata.js';

// The names of these constants are those of Nest's source code. The packages are optional, so they aren't imported.
const PATTERN_METADATA = 'microservices:pattern';
const MESSAGE_MAPPING_METADATA = 'websockets:message_mapping';

/** Whether the method has `@MessagePattern`, `@EventPattern`, or a decorator for gRPC. */
export function isMicroserviceHandler(handler: object): boolean {
  return Reflect.hasMetadata(PATTERN_HANDLER_METADATA, handler);
}

/** Whether the method has `@GrpcMethod`, `@GrpcStreamMethod` or `@GrpcStreamCall`. */
export function isGrpcMethod(handler: object): boolean {
  return patternsOf(handler).some((pattern) => pattern?.rpc !== undefined && pattern.streaming !== undefined);
}

export function isGrpcStreamMethod(handler: object): boolean {
  return patternsOf(handler).some((pattern) => pattern?.streaming === 'rx_stream');
}

function patternsOf(handler: object): ({ rpc?: unknown; streaming?: unknown } | undefined)[] {
  return [Reflect.getMetadata(PATTERN_METADATA, handler)].flat();
}

/** Whether the method has `@SubscribeMessage`. */
export function isGatewayHandler(handler: object): boolean {
  return Reflect.hasMetadata(MESSAGE_MAPPING_METADATA, handler);
}

/** Whether the method has other metadata of a message handler, but not the key that `isMessageHandler` knows. */
export function hasUnknownMessageMetadata(handler: object): boolean {
  const keys = Reflect.getMetadataKeys(handler) as unknown[];
  return (
    !isMessageHandler(handler) && keys.some((key) => /^(microservices:pattern|websockets:message)/.test(String(key)))
  );
}

/** Whether Nest passes all arguments of a message, because no parameter has a decorator such as `@Payload`. */
export function receivesAllMessageArguments(handler: object, owner: object, name: string | symbol): boolean {
  return isMessageHandler(handler) && !Reflect.getMetadata(ROUTE_ARGS_METADATA, owner, name);
}
