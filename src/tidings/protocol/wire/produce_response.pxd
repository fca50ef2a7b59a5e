from libc.stdint cimport int64_t
cimport cython

from tidings.compiled.output cimport Output

cdef int64_t _LOG_START_OFFSET_FROM, _ERROR_MESSAGE_FROM, _FLEXIBLE_FROM, _TOPIC_IDS_FROM


@cython.final
cdef class ResponseWriter:
    cdef Output _out
    cdef int64_t _version

    cdef int begin_frame(self, int64_t version, int64_t correlation_id) except -1
    cdef bytes take_frame(self)
    cdef int add_topics(self, topics) except -1
    cdef int begin_topics(self, int64_t count) except -1
    cdef int end_topics(self) except -1
    cdef int begin_topic(self, str name, bytes topic_id, int64_t partition_count) except -1
    cdef int end_topic(self) except -1
    cdef int add_partition(
        self, int64_t index, int64_t error_code, int64_t base_offset, int64_t log_append_time_ms,
        int64_t log_start_offset, error_text, record_errors
    ) except -1
    cdef int _add_length(self, Py_ssize_t size, int64_t length) except -1
    cdef int _add_text(self, str text) except -1
    cdef inline int _add_tags(self) except -1
