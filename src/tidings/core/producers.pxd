from libc.stdint cimport int64_t
cimport cython

cdef int64_t _REMEMBERED_BATCHES, _SEQUENCE_MODULUS


@cython.final
cdef class Producers:
    cdef readonly dict known, cohort_of
    cdef readonly list cohorts

    @cython.locals(sequence=int64_t, newest=int64_t, recent=list)
    cpdef check(self, stamp, int64_t record_count, bint is_new=*)
    @cython.locals(sequence=int64_t, last_sequence=int64_t, recent=list)
    cpdef int record(self, stamp, int64_t record_count, base_offset, placed_ms) except -1
