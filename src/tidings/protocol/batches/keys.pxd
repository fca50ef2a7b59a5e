from libc.stdint cimport int64_t

from tidings.compiled cimport memory
from tidings.protocol.batches.walk cimport RecordCursor


cpdef bint note_keys(data, int64_t count, int64_t base_offset, dict newest) except -1
cpdef list newest_records(data, int64_t count, int64_t base_offset, newest)
cdef bytes _key(RecordCursor cursor)
