name: Keep logs
description: Uploads the logs, histories and reports that a failed job has left.

inputs:
  name:
    description: A name that no other job of the workflow uses.
    required: true

runs:
  using: composite
  steps:
    # An archive, because an artifact cannot have file names with colons.
    - shell: bash
      run: |
        shopt -s nullglob
        mkdir -p build
        find build /tmp/tidings-* /tmp/pytest-of-* -path build/databases -prune -o -type f -size -200M \
          -regextype posix-extended -regex '.*[./](log|txt|jsonl?|edn|xml)' -print0 |
          tar --create --gzip --file logs.tar.gz --null --files-from - crash-* timeout-* oom-*
    - if: always()
      uses: actions/upload-artifact@v7
      with:
        name: logs-${{ inputs.name }}-${{ github.run_attempt }}
        path: logs.tar.gz
        retention-days: 14
