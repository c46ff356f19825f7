# Runs tests/run --full, in parts that each fit a runner's time and disk.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      commands: ${{ steps.list.outputs.commands }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          commands=$(tests/run --parts | jq --raw-input --null-input --compact-output '[inputs]')
          echo "commands=$commands" >>"$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.list.outputs.commands) }}
    uses: ./.github/workflows/run.yml
    with:
      command: ${{ matrix.command }}
      minutes: 360
