# Builds the files of a release for a tag, and attaches them to a draft. The key is not here, so its holder signs them
# afterwards. See docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    uses: ./.github/workflows/make.yml
    with:
      name: release
      target: dist SIGNING_KEY=none
      keep: target/dist-files/

  # A job of its own, so that no build script of a dependency runs with the right to write.
  attach:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: release
          path: target/dist-files
      - run: make draft-release
        env:
          GH_TOKEN: ${{ github.token }}
