cimport cython

from tidings.compiled cimport memory
from tidings.compiled.output cimport Output


@cython.locals(column=bytes, index=Py_ssize_t, start=Py_ssize_t, end=Py_ssize_t, out=Output)
cpdef list join_columns(list starts, list columns, Py_ssize_t count)
