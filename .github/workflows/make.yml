# Runs a target of the Makefile as root on Debian 12, as the README asks. The other workflows call this one.
name: Make

on:
  workflow_call:
    inputs:
      target:
        description: The target, with its variables
        type: string
        required: true
      keep:
        description: The files to upload, whether or not the target succeeds
        type: string
        default: target/e2e/**/*.log
      name:
        description: The name of the upload
        type: string
        required: true

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.95-bookworm
      # The tests make namespaces and devices, and mount overlays in /var/tmp.
      options: --privileged --init --volume /var/tmp --volume /lib/modules:/lib/modules
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      - run: make ${{ inputs.target }}
        env:
          # The checkout belongs to the runner's user.
          GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ !cancelled() }}
        with:
          name: ${{ inputs.name }}
          path: ${{ inputs.keep }}
          if-no-files-found: ignore
