name: Install the tools of all scenarios
description: Installs the programs for tests that Debian does not have.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # Links keep the environment's other programs, such as git, off the PATH.
    - shell: bash
      run: |
        micromamba create --yes --prefix /opt/tools --channel conda-forge gitea minio-server go-sops traefik=3.7
        ln -s /opt/tools/bin/{gitea,minio,sops,traefik} /usr/local/bin
