# Simulates a million new seeds of site.conf every night, on 20 machines.
# Save as .github/workflows/simulation.yml, and set the repository variable DOYEN_IMAGE.
name: simulation

on:
  schedule:
    - cron: "0 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CONFIG: site.conf
  SEEDS: "1000000"

jobs:
  shard:
    runs-on: ubuntu-latest
    container:
      image: ${{ vars.DOYEN_IMAGE }}
      options: --user root # the image's own user cannot write to the workspace
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20]
    steps:
      - uses: actions/checkout@v4
      - name: Run one shard
        env:
          SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
        run: |
          first=$((GITHUB_RUN_NUMBER * SEEDS))
          doyen-sim run --config "$CONFIG" --seeds "$first..$((first + SEEDS))" \
            --shard "$SHARD" --report report
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: shard-${{ matrix.shard }}
          path: report
          overwrite: true

  merge:
    needs: shard
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    container:
      image: ${{ vars.DOYEN_IMAGE }}
      options: --user root
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: shard-*
          path: shards
      - name: Merge the reports
        run: |
          doyen-sim merge shards/* --report report
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: simulation-report
          path: report
          overwrite: true
