# Spark and Java get patches without a commit, so the newest ones are tested on a schedule.
name: newest

on:
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  newest:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:bookworm
      # The tests wait for orphans to be reaped.
      options: --init
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install -y --no-install-recommends openjdk-17-jdk-headless procps python3-venv
          git config --global --add safe.directory "$PWD"
          rustup toolchain install
      - run: cargo xtask ci --part newest
