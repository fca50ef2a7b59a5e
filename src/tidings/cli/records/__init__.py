"""The commands that work with records.

- `produce` opens and checks its inputs with `produce_files`, reads their formats with
  `produce_input` and `produce_lines`, serializes with `produce_schemas`, addresses records with
  `produce_destination`, and sends them with `produce_progress`.
- `consume` prints with `record_printer`, and has the format strings in `record_format`.
- `resend` sends dead letters back. It shares `selection_options` with `consume`.
- `sql` prints results with `sql_results`, and has the shell in `sql_shell`.
- `export` writes files.
"""
