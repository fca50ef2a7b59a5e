from libc.stdint cimport int64_t, uint8_t, uint64_t
cimport cython

from tidings.compiled cimport memory

cdef Py_ssize_t _VARINT_BYTES_MAX


@cython.final
cdef class Output:
    cdef uint8_t[::1] _buffer
    cdef public Py_ssize_t size

    cpdef bytes take(self)
    cdef int add_bytes(self, bytes data) except -1
    cdef int add_part(self, const uint8_t[::1] data, Py_ssize_t start, Py_ssize_t end) except -1
    cdef int add_piece(self, bytes data, Py_ssize_t start, Py_ssize_t end) except -1
    cdef int add_byte(self, uint8_t byte) except -1
    cdef int add_number(self, Py_ssize_t size, int64_t value) except -1
    cdef int set_number(self, Py_ssize_t position, Py_ssize_t size, int64_t value) except -1
    cdef int add_native(self, Py_ssize_t size, int64_t value) except -1
    cdef int add_unsigned_varint(self, uint64_t value) except -1
    cdef int add_varint(self, int64_t value) except -1
    @cython.locals(size=Py_ssize_t, rest=uint64_t)
    cdef Py_ssize_t varint_bytes(self, int64_t value) except -1
    cdef inline Py_ssize_t _extend(self, Py_ssize_t size) except -1
    cdef int _grow(self, Py_ssize_t kept) except -1


@cython.locals(magnitude=uint64_t)
cdef uint64_t _zigzag(int64_t value) except? 1
