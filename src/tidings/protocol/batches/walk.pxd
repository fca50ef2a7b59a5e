from libc.stdint cimport int64_t, uint8_t, uint64_t
cimport cython

from tidings.compiled cimport memory
from tidings.compiled.output cimport Output

cdef int64_t _INT64_MAX, _ITEMS_PER_PAUSE


@cython.final
@cython.no_gc
cdef class RecordCursor:
    cdef const uint8_t[::1] data
    cdef public bint is_strict
    cdef readonly bint is_consecutive
    cdef readonly Py_ssize_t start, body_start, end, key_start, value_start
    cdef readonly int64_t timestamp_ms, offset_delta, key_bytes, value_bytes, header_count
    cdef readonly int64_t max_timestamp_ms
    cdef Py_ssize_t name_start, name_end, content_start, _position, _limit, _fields_start
    cdef int64_t content_bytes, _base_ms, _items_left

    cdef int open(self, data) except -1
    cpdef int seek(self, Py_ssize_t start, Py_ssize_t limit, int64_t base_ms) except -1
    cpdef int advance(self) except -1
    cdef int next_header(self) except -1
    cpdef int64_t skip_older(self, int64_t count, int64_t time_ms) except? -1
    cdef bytes field(self, Py_ssize_t start, int64_t size)
    cpdef bytes rewritten(self, int64_t delta_ms, int64_t offset_delta)
    cdef list validate(self, int64_t count, int64_t oldest_ms, int64_t newest_ms, bint needs_key)
    @cython.locals(low=int64_t, high=int64_t)
    cdef inline int64_t _varint(self, int bits) except? -2
    @cython.locals(shift=int, byte=uint8_t, payload=uint64_t, zigzag=uint64_t, magnitude=int64_t)
    cdef int64_t _any_varint(self, int bits) except? -2
    cdef inline Py_ssize_t _skip(self, int64_t size, str field) except -1
    cdef int _refuse(self, int64_t size, str field) except -1
    cdef inline int _count_item(self) except -1
