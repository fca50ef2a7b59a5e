from libc.stdint cimport int64_t, uint64_t
cimport cython

from tidings.core.partition cimport Partition, in_entry

cdef object ANY_TOPIC, Append, Inline, Placed, astuple
cdef int64_t _RECORD_COUNT_MAX, _EPOCH_MAX, _SEQUENCE_MAX, _TIMESTAMP_MS_MAX, _PRODUCER_ID_MAX
cdef int64_t _OFFSET_MAX, _BYTES_MAX, _ANY_OFFSET, _FENCED_LEVEL, _EXACT_LEVEL


@cython.final
@cython.no_gc
cdef class _Run:
    cdef object _state, _slot, _submission, _now_ms, _history, _topic, _topic_id, _partition_count
    cdef dict _partitions
    cdef uint64_t _level, size_bytes, inline_bytes
    cdef list names

    cdef int begin(self, state, slot, submission) except -1
    @cython.locals(
        partition=Partition, is_inline=bint, is_new=bint,
        end_offset=uint64_t, end_bytes=uint64_t, record_count=uint64_t, size_bytes=uint64_t,
    )
    cdef append(self, operation, position)
    cdef bint _has_partition(self, name, topic_id) except -1
    cdef _in_blob(self, payload)
    cdef _join(self, name, producer, claim, Partition partition)


@cython.locals(run=_Run, position=Py_ssize_t)
cpdef append_consecutive(state, operations, slot, submission, list results)

@cython.locals(
    count=int64_t, time_ms=int64_t, expected=int64_t, producer_id=int64_t, epoch=int64_t, sequence=int64_t,
)
cdef bint _is_within_limits(record_count, payload, producer, max_timestamp_ms, expected_offset) except -1
