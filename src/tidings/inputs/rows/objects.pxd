cimport cython

from tidings.compiled cimport memory
from tidings.compiled.output cimport Output


@cython.final
cdef class _Column:
    cdef bytes _start, _lines
    cdef Py_ssize_t _position

    cdef int add_next(self, Output out) except -1


@cython.locals(readers=list, reader=_Column, out=Output)
cpdef list join_columns(list starts, list columns, Py_ssize_t count)
