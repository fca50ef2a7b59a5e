cimport cython

from tidings.compiled cimport memory


cpdef list split_at_newlines(bytes text)

@cython.locals(count=Py_ssize_t, end=Py_ssize_t)
cpdef Py_ssize_t count_newlines(bytes text) except -1

@cython.locals(
    start=Py_ssize_t, end=Py_ssize_t, position=Py_ssize_t, value_start=Py_ssize_t, separator_bytes=Py_ssize_t,
    largest=Py_ssize_t, number=Py_ssize_t, kind=int, kinds=int, size=Py_ssize_t,
)
cpdef tuple split_records(Py_ssize_t first_number, bytes text, bytes separator, bint only_examples)
