from libc.stdint cimport int64_t, uint8_t, uint64_t
cimport cython

cdef uint64_t _FNV_OFFSET, _FNV_PRIME, _SEED, _MULTIPLIER, _MASK
cdef int64_t _ANY, _CRC32, _FNV1A, _MURMUR2


@cython.final
cdef class _Partitioner:
    cdef int64_t _count, _hash
    cdef bint _spreads_null, _spreads_empty

    cdef int64_t choose(self, bytes key) except -2


@cython.locals(chooser=_Partitioner, groups=dict, group=list, chosen=int64_t, index=Py_ssize_t, partition=object)
cpdef dict group_by_partition(
    list keys, indexes, partitioner, partitions, keyless, list requested=*
)

@cython.locals(mixed=uint64_t, byte=uint8_t, low=int64_t, sign=int64_t)
cdef int64_t _fnv1a(bytes data) except? -1

@cython.locals(mixed=uint64_t, word=uint64_t, byte=uint8_t, bits=uint64_t, shift=int)
cpdef uint64_t murmur2(bytes data) except? 1
