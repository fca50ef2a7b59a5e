from libc.stdint cimport int64_t
cimport cython

from tidings.compiled cimport memory
from tidings.compiled.output cimport Output
from tidings.protocol.batches.walk cimport RecordCursor


cpdef RecordCursor open_batch(bytes data)
cdef RecordCursor _to_records(RecordCursor cursor, bytes data)

@cython.locals(
    count=int64_t, time=object, time_ms=int64_t, has_own_times=bint, first=int64_t, stop=int64_t, marks=list,
    timestamps_ms=list, keys=list, values=list, headers=list, offsets=list,
)
cpdef Py_ssize_t add_batch(columns, bytes data, int64_t base_offset, span, find=*, bint with_control=*) except -1

cdef bint _may_have_schema_id(RecordCursor cursor) except -1
cdef tuple _read_headers(RecordCursor cursor)

@cython.locals(
    timestamps_ms=list, keys=list, values=list, all_headers=list, key=bytes, value=bytes, headers=object,
    encoded_headers=bytes, index=Py_ssize_t, offset_delta=Py_ssize_t, out=Output,
)
cpdef tuple encode_records(columns, list indexes)

cdef int64_t _time_delta(time, base) except? -1

@cython.locals(out=Output)
cdef bytes _encode_headers(headers)

cdef int _add_field(Output out, bytes content) except -1

@cython.locals(size=Py_ssize_t)
cpdef Py_ssize_t content_bytes(bytes key, bytes value, headers) except -1

cpdef list sizes_of(list keys, list values, list headers, Py_ssize_t overhead)

@cython.locals(index=Py_ssize_t, size=Py_ssize_t, total=Py_ssize_t, start=Py_ssize_t)
cpdef list cut(list indexes, list sizes, Py_ssize_t bytes_max, Py_ssize_t count_max)
