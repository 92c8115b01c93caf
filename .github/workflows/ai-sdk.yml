# Users install any `ai` beside this package, so a release that breaks `resumable-bus/ai-sdk` must be noticed before they report it.
name: Latest AI SDK

on:
  schedule:
    - cron: "17 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container:
      image: node:26-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install -y --no-install-recommends chromium
      - run: npm install --save-dev ai@latest
      - run: npm install --prefix test --ignore-scripts ai@latest @ai-sdk/react@latest @ai-sdk/vue@latest @ai-sdk/svelte@latest
      - run: npx vitest run test/integrations/ai-sdk test/manual/ai-sdk test/manual/saved-chat test/demo/chat-components test/demo/chat-frameworks
