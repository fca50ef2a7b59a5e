"""HTTP requests as an application's input, from the `.http` files of IntelliJ and VS Code.

`syntax` parses a file, and `curl` its command lines. `variables` fills in the placeholders, partly
from earlier `responses`.
`dependencies` selects the requests for a baseline with half of the input.
The `sender` of a run sends each request once, and only to `listeners` that the search has started.
"""
