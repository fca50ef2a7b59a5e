from libc.stdint cimport int64_t
cimport cython

from tidings.compiled cimport memory
from tidings.protocol.batches.walk cimport RecordCursor
from tidings.protocol.wire.produce_response cimport ResponseWriter

cdef object Append, Inline, ProducerStamp, crc32c, partition_name
cdef int64_t _LOWEST, _HIGHEST, _FLEXIBLE_FROM, _TOPIC_IDS_FROM, _HEADER_BYTES, _BATCHES_MAX
cdef int64_t _COMPRESSION_MASK, _TRANSACTIONAL, _ZSTD, _ZSTD_FROM, _COPIED_BYTES_MAX


@cython.final
cdef class TopicPlan:
    cdef object name, topic_id, rules, budget, bind
    cdef int64_t partition_count, size_bytes_max, compression, oldest_ms, newest_ms
    cdef bint needs_key


@cython.final
@cython.no_gc
cdef class _Reader:
    cdef RecordCursor _cursor
    cdef object _transactional_id
    cdef int64_t _position, _version
    cdef bint _has_producer

    @cython.locals(appends=list)
    cdef read(self, frame, plans)
    @cython.locals(key=object)
    cdef TopicPlan _plan(self, plans)
    @cython.locals(crc=int64_t)
    cdef _append(self, TopicPlan plan)
    cdef inline int64_t _take(self, int64_t size) except -1
    cdef inline int64_t _number(self, int64_t size) except? -2
    cdef int64_t _length(self, int64_t size) except? -2
    cdef _text(self, int64_t size)
    cdef inline int _pass_tags(self) except -1


@cython.locals(reader=_Reader)
cpdef read(frame, plans)

@cython.locals(appends=list)
cpdef bytes respond(ResponseWriter writer, request, list outcomes, Py_ssize_t start, partitions)

cdef Py_ssize_t _topic_end(list appends, Py_ssize_t start) except -1
