name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-26.04
    timeout-minutes: 45
    container:
      # The build of the image needs apt and Debian's keyring.
      image: python:3.14-bookworm
      options: --init
    env:
      LANG: C.UTF-8
    steps:
    # Git comes before the checkout, because the build takes its timestamps from the commit.
    - name: Install the build tools
      run: |
        apt-get update
        apt-get install --yes --no-install-recommends ca-certificates git make
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - uses: actions/checkout@v7
      with:
        persist-credentials: false
    - name: Check that the tag is the package's version
      run: |
        version=$(sed -n 's/^__version__ = "\(.*\)"$/\1/p' memqos/__init__.py)
        if [ "$GITHUB_REF_NAME" != "v$version" ]; then
          echo "The tag is $GITHUB_REF_NAME, but the package's version is $version."
          exit 1
        fi
    - run: make test
    - run: make test-slow
    - run: make lint
    - run: make release
    - uses: actions/upload-artifact@v7
      with:
        name: dist
        path: dist/
        if-no-files-found: error
  draft:
    needs: build
    runs-on: ubuntu-26.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
    - uses: actions/download-artifact@v8
      with:
        name: dist
        path: dist
    - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" --notes "" dist/*
      env:
        GH_REPO: ${{ github.repository }}
        GH_TOKEN: ${{ github.token }}
