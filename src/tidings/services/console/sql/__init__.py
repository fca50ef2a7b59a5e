"""Queries of visitors: `queries` answers them. The page is in `page/sql/`."""
