# Tests with a Kafka broker, without Docker. The repository variable TIDINGS_SOURCE is the path of
# a checkout of Tidings, or git+URL@COMMIT.
name: Tests
on: [push, pull_request]
jobs:
  test:
    runs-on: ubuntu-latest
    env:
      TIDINGS_SOURCE: ${{ vars.TIDINGS_SOURCE }}
    steps:
      - uses: actions/checkout@v7
      - uses: astral-sh/setup-uv@v10.4.2
      - run: npm install
      - run: uvx --from "tidings[registry] @ $TIDINGS_SOURCE" tidings run --topic orders:3 -- npm test
