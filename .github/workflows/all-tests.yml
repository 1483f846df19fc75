name: All tests

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  # The release runs the same tests.
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    name: Shard ${{ matrix.shard }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6]
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        # The upgrade tests build the released commits.
        with: { fetch-depth: 0 }
      - uses: actions/setup-node@6044e13b5dc448c55e2357c09f80417699197238 # v6.2.0
        with: { node-version: 26, cache: npm }
      - uses: ./.github/actions/test-programs
      - run: npm ci --no-audit --no-fund
      - run: npm run test:release -- --shard=${{ matrix.shard }}/${{ strategy.job-total }}
