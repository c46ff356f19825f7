# Runs one command of the test suite as root on Debian. The other test workflows call it.
name: Run

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      minutes:
        description: The time limit. GitHub ends every job after 360 minutes.
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces, cgroups and mounts, and need a process that reaps orphans.
      options: --privileged --cgroupns=host --init
      volumes:
        # The tests mount overlays in /tmp, which the container's own file system does not allow.
        - /tmp
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    defaults:
      run:
        shell: bash
    steps:
      # A runner promises only 14 GB of free disk, which the builds exceed.
      - name: Delete the runner's Android and .NET tools
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          # The tests read the last release's manual from its commit, and the upgrade tests build that commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          bash -c "$COMMAND"
