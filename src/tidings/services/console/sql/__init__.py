"""The console's SQL feature. `queries` has the handlers, and `page/sql/` the front end."""
