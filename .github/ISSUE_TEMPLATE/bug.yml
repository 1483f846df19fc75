name: Bug report
description: A lock, an error message or a page of the documentation is wrong.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        If an attacker could use this bug, report it privately, as SECURITY.md describes.
        If a lock had two holders, or a late write succeeded, first read what docs/safety.md guarantees for your store.
  - type: textarea
    id: happened
    attributes:
      label: What happened, and what did you expect?
      description: Include the `code` and message of the error, and its `causes`, `reason` or `retryAfterMs` if it has them.
    validations:
      required: true
  - type: textarea
    id: reproduce
    attributes:
      label: How can we reproduce it?
      description: The shortest code that shows the bug. A test with `LockingTestingModule` or a change to the sample is best.
      render: ts
    validations:
      required: true
  - type: textarea
    id: options
    attributes:
      label: Module options
      description: '`forRoot(…)` and the options of the lock, without passwords.'
      render: ts
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Of this package, Node, @nestjs/core, and the Redis or PostgreSQL client.
      placeholder: 0.12.0, Node 26.15.1, Nest 12.9.0, ioredis 6.2.0
    validations:
      required: true
  - type: input
    id: servers
    attributes:
      label: Servers
      description: Redis, Valkey or PostgreSQL, with version and number, and whether you use Sentinel, Cluster or a proxy.
      placeholder: Redis 7.4, three independent nodes
  - type: textarea
    id: logs
    attributes:
      label: Logs, events, and the output of `node_modules/.bin/nestjs-fenced-lock ls`
      render: text
