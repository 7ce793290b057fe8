name: Run the tests
description: Installs the toolchains, runs .ci/run, and keeps the duration and result of each Python test.
inputs:
  name:
    description: The name of the report.
    required: true
  options:
    description: The options of scripts/test. Without any, the gate runs.
    default: ""
  upgrade:
    description: Set to "true" to test the newest Python packages instead of the pinned ones.
    default: "false"
runs:
  using: composite
  steps:
    - uses: ./.github/actions/toolchains
    - if: inputs.upgrade == 'true'
      shell: bash
      run: scripts/tools/update-constraints --upgrade && git diff scripts/constraints.txt
    # Root can install the outside programs and create network namespaces. Otherwise their tests would be skipped.
    - shell: bash
      run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" .ci/run ${{ inputs.options }}
    - uses: actions/upload-artifact@v7
      if: ${{ !cancelled() }}
      with:
        name: junit-${{ inputs.name }}
        path: build/junit*.xml
