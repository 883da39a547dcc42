# shellcheck shell=bash
# A function uses a compiled package from PyPI. The machine has no network, so the wheel is downloaded first.
cross_build_product
pip3 download --quiet --only-binary :all: --platform manylinux2014_aarch64 --dest build/arm64/pypi \
    --python-version "$(/usr/bin/python3 -c 'import platform; print(platform.python_version())')" markupsafe==3.0.2
emulate_e2e builds_test.Packages
