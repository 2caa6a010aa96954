name: Install the tools of all scenarios
description: Installs every program without which a test would be skipped.

runs:
  using: composite
  steps:
    - shell: bash
      run: cargo xtask setup --all
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # Links keep the environment's other programs, such as git, off the PATH.
    - shell: bash
      run: |
        micromamba create --yes --prefix /opt/tools --channel conda-forge gitea minio-server go-sops traefik=3.7
        ln -s /opt/tools/bin/{gitea,minio,sops,traefik} /usr/local/bin
