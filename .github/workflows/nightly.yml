# The proofs that are too slow for each change, and the advisories, which appear without one.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  slow-tests:
    uses: ./.github/workflows/make.yml
    with:
      name: slow-tests
      target: test-slow

  robustness:
    uses: ./.github/workflows/make.yml
    with:
      name: robustness
      target: robustness

  fuzzing:
    uses: ./.github/workflows/make.yml
    with:
      name: fuzzing
      target: fuzz FUZZ_SECONDS=120
      keep: target/fuzz/runs/

  advisories:
    uses: ./.github/workflows/make.yml
    with:
      name: advisories
      target: advisories
