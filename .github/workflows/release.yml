name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  tag:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - run: make check-tag TAG="$GITHUB_REF_NAME"

  tests:
    needs: tag
    uses: ./.github/workflows/tests.yml

  dist:
    needs: tag
    strategy:
      matrix:
        include:
          - { os: ubuntu-latest, files: "dist/*" }
          - { os: ubuntu-24.04-arm, files: "dist/*manylinux*" }
          - { os: macos-latest, files: "dist/*macosx*" }
          # Windows uses the pure wheel, which this job only tries.
          - { os: windows-latest, files: "" }
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - if: runner.os == 'Windows'
        run: choco install make
      - run: make dist PYTHON=python
        env:
          TIDINGS_SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
      - if: matrix.files != ''
        uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.os }}
          path: ${{ matrix.files }}
          if-no-files-found: error

  # Tests the image, and uploads it without a tag, so that no user gets it yet.
  image:
    needs: [tests, dist]
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    outputs:
      name: ${{ steps.name.outputs.name }}
      digest: ${{ steps.upload.outputs.digest }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      # The clients of Testcontainers. The runner has Maven.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - run: make image
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: docker/login-action@v4
        with:
          registry: ${{ vars.IMAGE_REGISTRY }}
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: name
        run: echo "name=$REGISTRY/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
      - id: metadata
        uses: docker/metadata-action@v6
        with:
          images: ${{ steps.name.outputs.name }}
      - id: upload
        uses: docker/build-push-action@v7
        with:
          context: .
          file: examples/Dockerfile
          build-args: TABLES=true
          platforms: linux/amd64,linux/arm64
          labels: ${{ steps.metadata.outputs.labels }}
          outputs: type=image,name=${{ steps.name.outputs.name }},push-by-digest=true,push=true

  # Publishes the package and the image together. The upload to PyPI cannot be undone, so it follows
  # everything that is likely to fail. If a later step fails, run this job again.
  publish:
    needs: [tests, dist, image]
    runs-on: ubuntu-latest
    environment: pypi
    permissions:
      contents: write
      id-token: write
      packages: write
    env:
      IMAGE: ${{ needs.image.outputs.name }}@${{ needs.image.outputs.digest }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - uses: docker/login-action@v4
        with:
          registry: ${{ vars.IMAGE_REGISTRY }}
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: metadata
        uses: docker/metadata-action@v6
        with:
          images: ${{ needs.image.outputs.name }}
          # Testcontainers' Kafka modules compare the tag with Confluent's versions.
          tags: |
            type=pep440,pattern={{version}}
            type=raw,value=7.9.0
      - run: |
          make --silent check-tag TAG="$GITHUB_REF_NAME" > "$RUNNER_TEMP/notes.md"
          docker buildx imagetools inspect "$IMAGE"
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true
      - run: |
          for tag in $TAGS; do docker buildx imagetools create --tag "$tag" "$IMAGE"; done
        env:
          TAGS: ${{ steps.metadata.outputs.tags }}
      - run: gh release create "$GITHUB_REF_NAME" dist/*.whl dist/*.tar.gz --notes-file "$RUNNER_TEMP/notes.md"
        env:
          GH_TOKEN: ${{ github.token }}

  docs:
    needs: publish
    runs-on: ubuntu-latest
    environment: github-pages
    permissions:
      contents: read
      id-token: write
      pages: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: make docs
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/site
      - uses: actions/deploy-pages@v5
