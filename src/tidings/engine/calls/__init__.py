"""The methods of `Log`, by subject: `topics`, `records`, `groups`, `transactions` and `reads`.

`base` has what they share, and `outcomes` maps the fold's refusals to exceptions.
"""
