name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # `.ci/run` installs Debian 12's packages as root, and the guard's counts are those of this compiler.
      image: rust:1.100-bookworm
      # Tests mount file systems and use io_uring, which containers forbid by default. `--init` reaps killed servers.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # The guard reads the commit that has changed its recorded counts.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Prepare the image
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update -q
          apt-get install -y -q --no-install-recommends python3-venv
      - run: .ci/run

  # These systems are experimental, so a failure does not fail the workflow.
  library:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    continue-on-error: true
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal --no-self-update
      - name: The test command of docs/start/SYSTEMS.md
        run: |
          if [ "$RUNNER_OS" = macOS ]; then ulimit -n 10240; fi
          cargo +1.100 test --locked --no-fail-fast -p slotcask-io -p slotcask-index -p slotcask-tests --no-default-features --features slotcask-tests/portable
