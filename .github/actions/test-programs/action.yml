name: Install the programs of the long tests
description: Installs the servers from Ubuntu, and micromamba, with which the tests install further ones.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        sudo --preserve-env=REDIS_SERVER_BIN,POSTGRES_BIN "$(command -v node)" scripts/setup.mjs --all
        "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/micromamba" --override-channels -c conda-forge micromamba
        sudo ln -s "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/local/bin/
