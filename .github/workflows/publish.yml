name: Publish

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false

      - name: Check the version and the changelog against the tag
        run: |
          version=$(node -p "require('./package.json').version")
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but package.json has version $version"
            exit 1
          fi
          if ! grep -qE "^## ${version//./\\.} \([0-9]{4}-[0-9]{2}-[0-9]{2}\)$" CHANGELOG.md; then
            echo "::error::CHANGELOG.md has no heading '## $version (YYYY-MM-DD)'"
            exit 1
          fi

      # The registry accepts provenance only if `repository` names the repository that runs this workflow.
      - name: Add the repository to package.json
        run: .ci/set-repository "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"

      - name: Build
        run: npm ci --ignore-scripts && npm pack

      - name: Smoke test
        run: node test/smoke/run.mjs resumable-bus-*.tgz

      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: resumable-bus-*.tgz
          if-no-files-found: error

  # Only this job may publish, so it runs no code of the repository or its dependencies.
  publish:
    needs: [test, build]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write # For provenance and trusted publishing.
    steps:
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v8
        with:
          name: release

      - name: Publish
        run: |
          if [[ $GITHUB_REF_NAME == *-* ]]; then tag=next; else tag=latest; fi
          npm publish "./resumable-bus-${GITHUB_REF_NAME#v}.tgz" --ignore-scripts --provenance --access public --tag "$tag"
