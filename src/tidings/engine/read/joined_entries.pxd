from libc.stdint cimport int64_t, uint8_t, uint64_t
cimport cython

from tidings.compiled cimport memory
from tidings.compiled.output cimport Output

cdef int64_t _BATCH_BYTES_MAX, _SHIFT_BYTES_MAX, _FIXARRAY, _FIXSTR, _STR8, _ARRAY16, _ARRAY32, _INT64
cdef int64_t _ENTRY_FIELDS, _IN_ENTRY_TAG, _IN_ENTRY_FIELDS, _IN_BLOB_TAG, _IN_BLOB_FIELDS
cdef uint64_t _CRC32C_POLYNOMIAL
cdef uint64_t[4097] _SHIFTS

cdef uint64_t _times_x(uint64_t polynomial) except? 0xFFFFFFFFFFFFFFFF

@cython.locals(power=uint64_t)
cdef list _list_shifts()

cdef uint64_t _combine(uint64_t first, uint64_t second, int64_t second_bytes) except? 0xFFFFFFFFFFFFFFFF


@cython.final
cdef class _Entry:
    cdef Py_ssize_t start, end, name_start, name_end
    cdef int64_t base_offset, last_offset, appended_ms, max_timestamp_ms, highest_ms, end_bytes
    cdef int64_t position, size_bytes, checksum
    cdef bint is_joinable, is_joined


@cython.final
cdef class _Joiner:
    cdef const uint8_t[::1] _data
    cdef Py_ssize_t _position
    cdef int64_t _size_bytes_max
    cdef Output _out

    @cython.locals(run=_Entry, following=_Entry)
    cdef bytes join(self)
    cdef bint _extend(self, _Entry run, _Entry following) except -1
    cdef int _read(self, _Entry entry) except -1
    cdef int _write(self, _Entry entry) except -1
    cdef int _write_joined(self, _Entry entry) except -1
    cdef int _write_integers(self, int64_t first, int64_t second, int64_t third) except -1
    cdef inline int64_t _byte(self) except -1
    cdef inline int64_t _signed(self, Py_ssize_t size) except? -2
    cdef int64_t _integer(self) except? -2
    cdef inline int64_t _array(self) except -1
    cdef inline int _pass_string(self) except -1


@cython.locals(joiner=_Joiner)
cpdef bytes join_encoded(section, int64_t size_bytes_max)
