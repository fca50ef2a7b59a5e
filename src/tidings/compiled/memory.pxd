from cpython.bytes cimport PyBytes_AsStringAndSize, PyBytes_FromStringAndSize
from libc.stdint cimport int8_t, int32_t, int64_t, uint8_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy, memmove
cimport cython

ctypedef const uint8_t[::1] View
ctypedef uint8_t[::1] WritableView


cdef inline int _check(Py_ssize_t start, Py_ssize_t end, Py_ssize_t size) except -1:
    if not 0 <= start <= end <= size:
        raise IndexError("the range is outside of the buffer")
    return 0


cdef inline bytes part(const uint8_t[::1] data, Py_ssize_t start, Py_ssize_t end):
    _check(start, end, data.shape[0])
    return PyBytes_FromStringAndSize(<const char *> &data[start], end - start) if end > start else b""


@cython.overflowcheck(False)
cdef inline int64_t number(const uint8_t[::1] data, Py_ssize_t start, Py_ssize_t size) except? -2:
    _check(start, start + size, data.shape[0])
    cdef const uint8_t *first = &data[start]
    cdef uint64_t value = <int8_t> first[0]
    for place in range(1, size):
        value = value << 8 | first[place]
    return <int64_t> value


cdef inline int put_number(uint8_t[::1] target, Py_ssize_t position, Py_ssize_t size, int64_t value) except -1:
    _check(position, position + size, target.shape[0])
    cdef uint8_t *first = &target[position]
    for place in range(size - 1, -1, -1):
        first[place] = <uint8_t> value
        value >>= 8
    return 0


cdef inline int put_native(uint8_t[::1] target, Py_ssize_t position, Py_ssize_t size, int64_t value) except -1:
    cdef int32_t narrow = <int32_t> value
    _check(position, position + (4 if size == 4 else 8), target.shape[0])
    if size == 4:
        memcpy(&target[position], &narrow, 4)
    else:
        memcpy(&target[position], &value, 8)
    return 0


cdef inline int put_bytes(uint8_t[::1] target, Py_ssize_t position, bytes data) except -1:
    cdef char *first
    cdef Py_ssize_t size
    PyBytes_AsStringAndSize(data, &first, &size)
    _check(position, position + size, target.shape[0])
    if size:
        memmove(&target[position], first, size)
    return 0


cdef inline int put_part(uint8_t[::1] target, Py_ssize_t position, const uint8_t[::1] data, Py_ssize_t start, Py_ssize_t end) except -1:
    _check(start, end, data.shape[0])
    _check(position, position + end - start, target.shape[0])
    if end > start:
        memmove(&target[position], &data[start], end - start)
    return 0


cdef inline int put_piece(uint8_t[::1] target, Py_ssize_t position, bytes data, Py_ssize_t start, Py_ssize_t end) except -1:
    cdef char *first
    cdef Py_ssize_t size
    PyBytes_AsStringAndSize(data, &first, &size)
    _check(start, end, size)
    _check(position, position + end - start, target.shape[0])
    if end > start:
        memmove(&target[position], first + start, end - start)
    return 0


@cython.overflowcheck(False)
cdef inline Py_ssize_t find(bytes data, bytes wanted, Py_ssize_t start) except -2:
    cdef char *first
    cdef char *sought
    cdef char *found
    cdef Py_ssize_t size, sought_size
    PyBytes_AsStringAndSize(data, &first, &size)
    PyBytes_AsStringAndSize(wanted, &sought, &sought_size)
    _check(start, size, size)
    while size - start >= sought_size > 0:
        found = <char *> memchr(first + start, sought[0], size - start - sought_size + 1)
        if found == NULL:
            return -1
        if sought_size == 1 or memcmp(found, sought, sought_size) == 0:
            return found - first
        start = found - first + 1
    return -1 if sought_size else start


cdef inline bytes piece(bytes data, Py_ssize_t start, Py_ssize_t end):
    cdef char *first
    cdef Py_ssize_t size
    PyBytes_AsStringAndSize(data, &first, &size)
    _check(start, end, size)
    return PyBytes_FromStringAndSize(first + start, end - start)


cdef inline bint repeats(const uint8_t[::1] data, Py_ssize_t start, Py_ssize_t end, Py_ssize_t other_start) except -1:
    _check(start, end, data.shape[0])
    _check(other_start, other_start + end - start, data.shape[0])
    return end == start or memcmp(&data[start], &data[other_start], end - start) == 0
