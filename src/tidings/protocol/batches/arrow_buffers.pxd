from libc.stdint cimport int64_t
cimport cython

from tidings.compiled.output cimport Output
from tidings.protocol.batches.walk cimport RecordCursor


@cython.final
cdef class BinaryBuffers:
    cdef Output ends, data, valid
    cdef readonly Py_ssize_t count
    cdef int _bits

    cdef int add(self, RecordCursor cursor, Py_ssize_t start, int64_t size) except -1


@cython.final
cdef class RecordBuffers:
    cdef readonly Output offsets, times, header_ends
    cdef readonly BinaryBuffers keys, values, names, contents

    @cython.locals(first=int64_t, stop=int64_t)
    cpdef int add(self, RecordCursor cursor, int64_t count, int64_t base_offset, span, append_ms) except -1
