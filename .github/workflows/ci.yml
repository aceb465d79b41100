name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:
    inputs:
      gate:
        description: Run the gate of a release, which includes all other tests of CI
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    if: github.event_name != 'schedule'
    # The job has root on the runner, so use only runners that are thrown away after one job.
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      # The tests need root on Debian 12, whose packages they install.
      image: python:3.15-bookworm
      # They boot containers, which takes mounts, namespaces and cgroups. --init reaps the machines' orphaned processes.
      options: --privileged --cgroupns=host --init
      # The machines' overlays cannot live on the overlay that is this container's root.
      volumes: [/tmp, /var/tmp, /var/cache/provisionr]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$PWD"
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - run: ${{ (inputs.gate || github.ref_type == 'tag') && 'make test-release' || '.ci/run' }}

  # Vulnerabilities are found in code that has not changed, so this runs by the calendar.
  vulncheck:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$PWD"
      - run: make vulncheck
