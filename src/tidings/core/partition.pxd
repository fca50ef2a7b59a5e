cimport cython

from tidings.core.producers cimport Producers

cdef object IndexEntry, InEntry, crc32c


cpdef in_entry(slot, submission, position, data, history)


@cython.final
cdef class Partition:
    cdef public object end_offset, end_bytes, highest_ms, log_start_offset, start_bytes
    cdef public object collected_offset, durable_offset, extents, entries, spine, isolation, encoded
    cdef public Producers producers
    cdef public object _sealed, _sealed_offset

    cpdef append(self, record_count, appended_ms, where, timestamp_ms=*)


cdef _end_of(entries)
