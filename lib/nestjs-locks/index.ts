import '../common/runtime-check.js';

export {
  NestjsLocksStoreModule,
  type LocksStorageClass,
  type NestjsLocksStoreAsyncOptions,
  type NestjsLocksStoreOptions,
} from './nestjs-locks-store.module.js';
