name: Long checks

on:
  schedule:
    - cron: "47 3 * * *" # every night
    - cron: "47 5 * * 0" # every week
  workflow_dispatch:

permissions:
  contents: read

# A job may take six hours, so the longest checks are split.
jobs:
  nightly:
    if: github.event.schedule == '47 3 * * *'
    strategy:
      fail-fast: false
      matrix:
        command:
          - make sweeps
          - make sim SIM_KINDS='$(SIM_TONIGHT)'
          - make sim-mutants
          - make fuzz
          - make chaos
          - make platforms
    uses: ./.github/workflows/check.yml
    with:
      name: nightly-${{ strategy.job-index }}
      command: ${{ matrix.command }}

  weekly:
    if: github.event.schedule != '47 3 * * *'
    strategy:
      fail-fast: false
      matrix:
        command:
          - make matrix
          # The history of a whole hour needs more memory than a runner has.
          - make chaos-cluster MINUTES=30
          - make chaos-cluster MINUTES=30 OPTIONS='--store postgres'
          - make chaos-cluster MINUTES=30 OPTIONS='--zones'
          - make chaos-cluster MINUTES=30 OPTIONS='--upgrade-from $(RELEASED)'
          - make chaos-cluster MINUTES=30 OPTIONS='--upgrade-from $(RELEASED) --store postgres'
          - make chaos-cluster OPTIONS='--slow-stores'
          - make chaos-cluster OPTIONS='--slow-stores --store postgres'
          - make chaos-cluster OPTIONS='--incidents "$(MET_INCIDENTS)" --moments 3'
          - make chaos-cluster OPTIONS='--incidents "$(MET_INCIDENTS)" --moments 3 --store postgres'
          - make restores
          - make lakehouse
          - make clients
          - make kafka-tests
          - make recipes
          - make migration
          - make queries
          - make trouble OPTIONS='--part $(WEEK)/6'
          - make isolation
          - make regressions
          - make image
          - make kubernetes
    uses: ./.github/workflows/check.yml
    with:
      name: weekly-${{ strategy.job-index }}
      command: ${{ matrix.command }}
