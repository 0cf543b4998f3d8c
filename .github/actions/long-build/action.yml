name: Share the build of the long tests
description: Restores this commit's build of the long tests, or saves it at the end of the job.

runs:
  using: composite
  steps:
    # Cargo compares modification times, and a checkout is newer than any cache.
    - shell: bash
      run: git ls-files -z | xargs -0 touch --no-dereference --date "@$(git log -1 --format=%ct)"
    - uses: actions/cache@v4
      with:
        key: long-build-${{ github.sha }}
        path: |
          /usr/local/cargo/registry
          target/debug
          target/simulation
