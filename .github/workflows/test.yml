name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of compatibility take earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          check-latest: true
          cache: npm
      - run: npm ci
      - if: runner.os == 'Linux'
        run: sudo .ci/install-programs
      - run: npm run check
      # On Ubuntu, only root may make cgroups and network namespaces. This step is the last, because it leaves files of root.
      - name: Run the long tests of the gate as root
        if: runner.os == 'Linux'
        run: |
          # Some tests start programs as other users, who must reach the checkout.
          chmod o+x "$HOME"
          sudo env "PATH=$PATH:/usr/sbin" npm run test:gate
