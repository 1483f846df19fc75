import { readFileSync } from 'node:fs';
import { Redis } from 'ioredis';

export interface RedisUser {
  readonly username: string;
  readonly password: string;
}

/** The rights of the Redis user in docs/redis.md. */
export const LEAST_RULES: readonly string[] = (() => {
  const page = readFileSync(new URL('../../../docs/redis.md', import.meta.url), 'utf8');
  const [, rules] = /^ACL SETUSER locks on >secret (.+)$/m.exec(page) ?? [];
  if (!rules) throw new Error('docs/redis.md has no line ACL SETUSER locks on >secret …');
  return rules.split(' ');
})();

export const LOCKS_USER: RedisUser = { username: 'locks', password: 'secret' };

/** The login in the URLs of test servers. With `LOCKS_USER=least` in the environment, tests use the user with minimal rights. */
export const LOGIN = process.env.LOCKS_USER === 'least' ? `${LOCKS_USER.username}:${LOCKS_USER.password}@` : '';

/** Creates a user on a server, or changes one. */
export async function setUser(
  { port }: { readonly port: number },
  rules: readonly string[],
  user = LOCKS_USER,
): Promise<RedisUser> {
  const admin = new Redis(port, '127.0.0.1');
  await admin
    .call('ACL', 'SETUSER', user.username, 'reset', 'on', `>${user.password}`, ...rules)
    .finally(() => admin.disconnect());
  return user;
}
