cimport cython

from tidings.compiled cimport memory


cpdef list split_at_newlines(bytes text)

@cython.locals(line=bytes)
cpdef tuple split_keys(Py_ssize_t first_number, list lines, bytes separator)
