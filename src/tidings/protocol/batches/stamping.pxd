from libc.stdint cimport int64_t
cimport cython

from tidings.compiled cimport memory
from tidings.compiled.memory cimport View, WritableView

cdef int64_t _HEADER_BYTES, _LENGTH_PREFIX_BYTES


@cython.locals(
    view=View, target=WritableView, position=int64_t, size=int64_t, delta=int64_t,
    first=int64_t, first_base=int64_t, selected=int64_t, is_open=bint, epoch=int64_t, buffer=object,
)
cpdef tuple stamp_joined(
    data, int64_t base, int64_t last, int64_t offset, int64_t end_offset, int64_t room_bytes, bint may_exceed
)
