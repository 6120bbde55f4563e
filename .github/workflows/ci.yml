# This workflow passes actionlint, but has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: golang:1.27-bookworm
      # Tests trace processes and mount file systems, and need an init that reaps orphans.
      options: --init --privileged
    strategy:
      fail-fast: false
      matrix:
        # Together these are a whole tier. The stage spring includes java.
        stage: [drill, fast, check, core, server, go, python, node, spring, conformance, orms, gates, engines, cli, compat, release, other]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: stCarolas/setup-maven@v5 # neither Debian nor conda-forge has this version
        with:
          maven-version: 3.10.3
      # A change runs the required tier, and each night runs everything.
      - run: .ci/run ${{ github.event_name == 'schedule' && 'full' || 'required' }} ${{ matrix.stage }}

  # One status for branch protection to require.
  required:
    needs: test
    if: always()
    runs-on: ubuntu-latest
    steps:
      - run: test "$RESULT" = success
        env:
          RESULT: ${{ needs.test.result }}

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        include:
          - language: Go
            command: for module in . adaptor/*/ examples/gocron examples/goose; do go run golang.org/x/vuln/cmd/govulncheck@latest -C "$module" ./...; done
          - language: Python
            command: pipx run --python python3.15 pip-audit clients/python
          - language: TypeScript
            # The build embeds pg and its dependencies, which are development packages to npm.
            command: npm audit --prefix clients/node --include=dev
          - language: Java
            command: go run github.com/google/osv-scanner/v2/cmd/osv-scanner@latest scan source clients/java/holdfast-*/
    name: vulnerabilities (${{ matrix.language }})
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: ${{ matrix.command }}
