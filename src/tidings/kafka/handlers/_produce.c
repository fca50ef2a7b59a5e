/* Reads usual Produce requests and writes their responses: see produce_codec.py, whose Python does
 * the same.
 *
 * It decides only that a request is usual. For any other it returns None, and Python finds out what
 * is wrong. It never reads outside the frame.
 */

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define VERSION 2 /* produce_codec.py accepts no other */

/* Versions of Produce. */
#define LOWEST 3
#define LOG_START_OFFSET_FROM 5
#define ERROR_MESSAGE_FROM 8
#define FLEXIBLE_FROM 9
#define TOPIC_IDS_FROM 13
#define HIGHEST 13

#define TOPIC_ID_BYTES 16
#define NULL_LENGTH (-1)
#define BAD_LENGTH (-2)
#define COPIED_BYTES_MAX 1024 /* up to this size, a copy is cheaper than a memoryview */

/* Positions in the header of a record batch. */
enum {
    BASE_OFFSET = 0, LENGTH = 8, LEADER_EPOCH = 12, MAGIC = 16, CRC = 17, ATTRIBUTES = 21,
    LAST_OFFSET_DELTA = 23, BASE_TIMESTAMP = 27, MAX_TIMESTAMP = 35, PRODUCER_ID = 43,
    PRODUCER_EPOCH = 51, BASE_SEQUENCE = 53, RECORD_COUNT = 57, HEADER_BYTES = 61,
};

/* The fields of `TopicPlan`. */
enum { PLAN_NAME, PLAN_TOPIC_ID, PLAN_PARTITION_COUNT, PLAN_BYTES_MAX, PLAN_LIMITS, PLAN_ACCEPT, PLAN_FIELDS };

static PyObject *Append, *Inline, *ProducerStamp, *ValidatedProduce;
static PyObject *partition_name, *crc32c, *walk_records;
static Py_ssize_t batches_max;

#define NAMES(X) \
    X(appends) X(correlation_id) X(log_start_offset) X(partition) X(topic_id) X(version)
#define AS_VARIABLE(name) static PyObject *name_##name;
NAMES(AS_VARIABLE)

/* Calling ------------------------------------------------------------------------------------- */

/* Call with new references, and release them; NULL if one of them is. A format string would take
 * longer than most of these calls. */
#define CALL(function, ...) \
    call_with(function, (PyObject *[ARGUMENTS_MAX]){__VA_ARGS__}, sizeof((PyObject *[]){__VA_ARGS__}) / sizeof(PyObject *))
#define ARGUMENTS_MAX 7

static inline PyObject *call_with(PyObject *function, PyObject **args, size_t count)
{
    bool is_complete = true;
    for (size_t i = 0; i < count; i++)
        is_complete &= args[i] != NULL;
    PyObject *result = is_complete
        ? PyObject_CallFunctionObjArgs(function, args[0], args[1], args[2], args[3], args[4], args[5], args[6], NULL)
        : NULL;
    for (size_t i = 0; i < count; i++)
        Py_XDECREF(args[i]);
    return result;
}

/* Reading ------------------------------------------------------------------------------------- */

typedef struct {
    const uint8_t *at, *end;
    int version;
} Reader;

/* Return a signed big-endian number. */
static inline int64_t number_at(const uint8_t *at, int bytes)
{
    uint64_t value = at[0] & 0x80 ? UINT64_MAX : 0;
#pragma GCC unroll 8
    for (int i = 0; i < bytes; i++)
        value = value << 8 | at[i];
    return (int64_t)value;
}

static inline PyObject *integer_at(const uint8_t *at, int bytes)
{
    return PyLong_FromLongLong(number_at(at, bytes));
}

/* Advance by so many bytes; return where they begin, or NULL if they are not there. */
static inline const uint8_t *take(Reader *in, int64_t bytes)
{
    if (bytes < 0 || bytes > in->end - in->at)
        return NULL;
    in->at += bytes;
    return in->at - bytes;
}

/* Read a length that has `bytes` bytes, or is a varint in flexible versions. */
static inline int64_t read_length(Reader *in, int bytes)
{
    if (in->version < FLEXIBLE_FROM) {
        const uint8_t *at = take(in, bytes);
        return at == NULL ? BAD_LENGTH : number_at(at, bytes);
    }
    int64_t value = 0;
    for (int shift = 0; shift < 28 && in->at < in->end; shift += 7) {
        value |= (int64_t)(*in->at & 0x7F) << shift;
        if (*in->at++ < 0x80)
            return value - 1;
    }
    return BAD_LENGTH;
}

static inline bool has_no_tags(Reader *in)
{
    return in->version < FLEXIBLE_FROM || (in->at < in->end && *in->at++ == 0);
}

/* Return a string of this length, or None for null; NULL if it is invalid. */
static PyObject *read_string(Reader *in, int64_t length)
{
    if (length == NULL_LENGTH)
        Py_RETURN_NONE;
    const uint8_t *at = length > INT16_MAX ? NULL : take(in, length);
    PyObject *text = at == NULL ? NULL : PyUnicode_DecodeUTF8((const char *)at, length, NULL);
    if (text == NULL && PyErr_ExceptionMatches(PyExc_UnicodeDecodeError))
        PyErr_Clear();
    return text;
}

/* Return the plan of the next topic; NULL if there is none. */
static PyObject *read_plan(Reader *in, PyObject *plans)
{
    PyObject *key;
    if (in->version >= TOPIC_IDS_FROM) {
        const uint8_t *id = take(in, TOPIC_ID_BYTES);
        key = id == NULL ? NULL : PyBytes_FromStringAndSize((const char *)id, TOPIC_ID_BYTES);
    } else
        key = read_string(in, read_length(in, 2));
    PyObject *plan = key == NULL || key == Py_None ? NULL : PyObject_GetItem(plans, key);
    Py_XDECREF(key);
    if (plan != NULL && (!PyTuple_Check(plan) || PyTuple_Size(plan) != PLAN_FIELDS))
        Py_CLEAR(plan);
    return plan;
}

/* Whether an integer has this value. `PyLong_AsLongLong` is slow for more than 30 bits. */
static inline bool equals(PyObject *integer, int64_t value)
{
    int overflow;
    return PyLong_AsLongLongAndOverflow(integer, &overflow) == value && !overflow;
}

static bool has_right_checksum(const uint8_t *batch, int64_t size)
{
    char *start = (char *)batch + ATTRIBUTES;
    PyObject *covered = size <= COPIED_BYTES_MAX
        ? PyBytes_FromStringAndSize(start, size - ATTRIBUTES)
        : PyMemoryView_FromMemory(start, size - ATTRIBUTES, PyBUF_READ);
    PyObject *sum = covered == NULL ? NULL : PyObject_CallFunctionObjArgs(crc32c, covered, NULL);
    bool is_right = sum != NULL && equals(sum, (uint32_t)number_at(batch + CRC, 4));
    Py_XDECREF(covered);
    Py_XDECREF(sum);
    return is_right;
}

/* Whether the records are valid, numbered from 0, and have the header's highest timestamp. */
static bool has_valid_records(const uint8_t *batch, PyObject *data, PyObject *limits)
{
    PyObject *walked = CALL(walk_records, Py_NewRef(data), PyLong_FromLong(HEADER_BYTES),
        integer_at(batch + RECORD_COUNT, 4), integer_at(batch + BASE_TIMESTAMP, 8), Py_NewRef(limits));
    bool is_valid = walked != NULL && PyTuple_GetItem(walked, 2) == Py_None
        && PyTuple_GetItem(walked, 1) == Py_True
        && equals(PyTuple_GetItem(walked, 0), number_at(batch + MAX_TIMESTAMP, 8));
    Py_XDECREF(walked);
    return is_valid;
}

/* Whether a batch has a valid header, without compression or a transaction. */
static bool has_plain_header(const uint8_t *batch, int64_t size)
{
    if (size < HEADER_BYTES)
        return false;
    int64_t count = number_at(batch + RECORD_COUNT, 4);
    return number_at(batch + BASE_OFFSET, 8) == 0 && number_at(batch + LENGTH, 4) == size - LEADER_EPOCH
        && batch[MAGIC] == 2 && number_at(batch + ATTRIBUTES, 2) == 0 && count >= 1
        && number_at(batch + LAST_OFFSET_DELTA, 4) == count - 1
        && (number_at(batch + PRODUCER_ID, 8) < 0
            || (number_at(batch + PRODUCER_EPOCH, 2) >= 0 && number_at(batch + BASE_SEQUENCE, 4) >= 0));
}

static PyObject *plain_append(const uint8_t *batch, PyObject *name, PyObject *data, PyObject *topic_id)
{
    PyObject *stamp = number_at(batch + PRODUCER_ID, 8) < 0
        ? Py_NewRef(Py_None)
        : CALL(ProducerStamp, integer_at(batch + PRODUCER_ID, 8), integer_at(batch + PRODUCER_EPOCH, 2),
              integer_at(batch + BASE_SEQUENCE, 4));
    PyObject *payload = stamp == NULL ? NULL : PyObject_CallFunctionObjArgs(Inline, data, NULL);
    return CALL(Append, Py_NewRef(name), integer_at(batch + RECORD_COUNT, 4), payload, stamp,
        integer_at(batch + MAX_TIMESTAMP, 8), Py_NewRef(topic_id));
}

/* Return the append for the next partition; NULL if it is unusual. */
static PyObject *read_append(Reader *in, PyObject *plan, PyObject *transactional_id, bool *has_producer)
{
    const uint8_t *index_at = take(in, 4);
    int64_t size = read_length(in, 4);
    const uint8_t *batch = take(in, size);
    if (index_at == NULL || batch == NULL || !has_no_tags(in))
        return NULL;
    int64_t index = number_at(index_at, 4);
    if (index < 0 || index >= PyLong_AsLongLong(PyTuple_GetItem(plan, PLAN_PARTITION_COUNT)))
        return NULL;
    PyObject *name = CALL(partition_name, Py_NewRef(PyTuple_GetItem(plan, PLAN_NAME)), PyLong_FromLongLong(index));
    PyObject *data = name == NULL ? NULL : PyBytes_FromStringAndSize((const char *)batch, size);
    PyObject *append = NULL;
    if (data == NULL)
        ;
    else if (transactional_id != Py_None || !has_plain_header(batch, size)
        || size > PyLong_AsLongLong(PyTuple_GetItem(plan, PLAN_BYTES_MAX)))
        append = PyObject_CallFunction(
            PyTuple_GetItem(plan, PLAN_ACCEPT), "OOOi", name, data, transactional_id, in->version);
    else if (has_right_checksum(batch, size) && has_valid_records(batch, data, PyTuple_GetItem(plan, PLAN_LIMITS)))
        append = plain_append(batch, name, data, PyTuple_GetItem(plan, PLAN_TOPIC_ID));
    Py_XDECREF(name);
    Py_XDECREF(data);
    if (append == Py_None)
        Py_CLEAR(append);
    *has_producer |= append != NULL && size >= HEADER_BYTES && number_at(batch + PRODUCER_ID, 8) >= 0;
    return append;
}

/* Add the appends of the next topic to a list; false if it is unusual. */
static bool read_topic(Reader *in, PyObject *plans, PyObject *transactional_id, PyObject *appends, bool *has_producer)
{
    PyObject *plan = read_plan(in, plans);
    int64_t count = read_length(in, 4);
    bool is_usual = plan != NULL && count >= 1 && count <= batches_max - PyList_Size(appends);
    while (is_usual && count--) {
        PyObject *append = read_append(in, plan, transactional_id, has_producer);
        is_usual = append != NULL && PyList_Append(appends, append) == 0;
        Py_XDECREF(append);
    }
    Py_XDECREF(plan);
    return is_usual && has_no_tags(in);
}

/* Return a `ValidatedProduce`; NULL if the request is unusual, or after an error. */
static PyObject *read_request(Reader *in, PyObject *plans)
{
    /* API key, version, correlation id, length of the client id */
    const uint8_t *header = take(in, 10);
    if (header == NULL || number_at(header, 2) != 0)
        return NULL;
    in->version = (int)number_at(header + 2, 2);
    if (in->version < LOWEST || in->version > HIGHEST)
        return NULL;
    PyObject *client_id = read_string(in, number_at(header + 8, 2));
    PyObject *transactional_id
        = client_id == NULL || !has_no_tags(in) ? NULL : read_string(in, read_length(in, 2));
    const uint8_t *options = take(in, 6); /* acks, timeout */
    int64_t topics = read_length(in, 4);
    PyObject *appends = transactional_id == NULL ? NULL : PyList_New(0), *request = NULL;
    bool has_producer = false;
    bool is_usual = appends != NULL && options != NULL && topics >= 1
        && number_at(options, 2) >= -1 && number_at(options, 2) <= 1;
    while (is_usual && topics--)
        is_usual = read_topic(in, plans, transactional_id, appends, &has_producer);
    if (is_usual && has_no_tags(in))
        request = CALL(ValidatedProduce, PyLong_FromLong(in->version), integer_at(header + 4, 4), Py_NewRef(client_id),
            integer_at(options + 2, 4), PyBool_FromLong(has_producer), Py_NewRef(appends),
            PyBool_FromLong(number_at(options, 2) != 0));
    Py_XDECREF(client_id);
    Py_XDECREF(transactional_id);
    Py_XDECREF(appends);
    return request;
}

static PyObject *read_frame(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    Py_buffer frame;
    (void)module;
    if (count != 2 || Append == NULL)
        return PyErr_Format(PyExc_TypeError, "read(frame, plans) must follow learn()");
    if (PyObject_GetBuffer(args[0], &frame, PyBUF_SIMPLE) != 0)
        return NULL;
    Reader in = {frame.buf, (const uint8_t *)frame.buf + frame.len, 0};
    PyObject *request = read_request(&in, args[1]);
    PyBuffer_Release(&frame);
    return request != NULL || PyErr_Occurred() ? request : Py_NewRef(Py_None);
}

/* Responding ---------------------------------------------------------------------------------- */

#define NAME_BYTES_MAX 255
#define ENVELOPE_BYTES_MAX 32 /* size, header, topic count, throttle time */
#define BATCH_BYTES_MAX (NAME_BYTES_MAX + 64) /* a partition, with a topic of its own */

typedef struct {
    uint8_t *at;
    int version;
} Writer;

static inline void put_number(Writer *out, int bytes, uint64_t value)
{
    for (int i = bytes - 1; i >= 0; i--, value >>= 8)
        out->at[i] = (uint8_t)value;
    out->at += bytes;
}

/* The counterpart of `read_length`. */
static inline void put_length(Writer *out, int bytes, int64_t length)
{
    if (out->version < FLEXIBLE_FROM) {
        put_number(out, bytes, length);
        return;
    }
    uint64_t value = length + 1;
    for (; value >= 0x80; value >>= 7)
        *out->at++ = (uint8_t)value | 0x80;
    *out->at++ = (uint8_t)value;
}

static inline void put_no_tags(Writer *out)
{
    if (out->version >= FLEXIBLE_FROM)
        *out->at++ = 0;
}

/* Return an attribute that its object keeps alive; NULL after an error. */
static inline PyObject *borrow(PyObject *object, PyObject *name)
{
    PyObject *value = object == NULL ? NULL : PyObject_GetAttr(object, name);
    Py_XDECREF(value);
    return value;
}

static inline bool is_integer(PyObject *object, long long *value)
{
    if (object == NULL || !PyLong_Check(object))
        return false;
    *value = PyLong_AsLongLong(object);
    return !PyErr_Occurred();
}

/* Return the end of the run of appends for one topic that begins at `start`; -1 after an error. */
static Py_ssize_t topic_end(PyObject *appends, Py_ssize_t start)
{
    Py_ssize_t end = start + 1, count = PyList_Size(appends);
    PyObject *first = end < count ? borrow(PyList_GetItem(appends, start), name_topic_id) : NULL;
    for (; end < count; end++) {
        PyObject *next = first == NULL ? NULL : borrow(PyList_GetItem(appends, end), name_topic_id);
        int is_same = next == NULL ? -1 : PyObject_RichCompareBool(first, next, Py_EQ);
        if (is_same != 1)
            return is_same < 0 ? -1 : end;
    }
    return end;
}

static bool put_topic(Writer *out, PyObject *append)
{
    char *bytes = NULL;
    Py_ssize_t size = 0;
    if (out->version >= TOPIC_IDS_FROM) {
        PyObject *id = borrow(append, name_topic_id);
        if (id == NULL || PyBytes_AsStringAndSize(id, &bytes, &size) != 0 || size != TOPIC_ID_BYTES)
            return false;
    } else {
        PyObject *name = borrow(append, name_partition);
        PyObject *topic = name == NULL ? NULL : PyTuple_GetItem(name, 0);
        bytes = topic == NULL ? NULL : (char *)PyUnicode_AsUTF8AndSize(topic, &size);
        if (bytes == NULL || size > NAME_BYTES_MAX)
            return false;
        put_length(out, 2, size);
    }
    memcpy(out->at, bytes, size);
    out->at += size;
    return true;
}

static bool put_partition(Writer *out, PyObject *append, PyObject *outcome, PyObject *partitions)
{
    long long index, offset, log_start_offset;
    PyObject *name = outcome == NULL ? NULL : borrow(append, name_partition);
    if (name == NULL || !is_integer(outcome, &offset) || !is_integer(PyTuple_GetItem(name, 1), &index)
        || !is_integer(borrow(PyDict_GetItemWithError(partitions, name), name_log_start_offset), &log_start_offset))
        return false;
    put_number(out, 4, index);
    put_number(out, 2, 0); /* error code */
    put_number(out, 8, offset);
    put_number(out, 8, -1); /* log append time */
    if (out->version >= LOG_START_OFFSET_FROM)
        put_number(out, 8, log_start_offset);
    if (out->version >= ERROR_MESSAGE_FROM) {
        put_length(out, 4, 0); /* record errors */
        put_length(out, 2, NULL_LENGTH);
    }
    put_no_tags(out);
    return true;
}

static bool put_body(Writer *out, PyObject *appends, PyObject *outcomes, Py_ssize_t first, PyObject *partitions)
{
    Py_ssize_t count = PyList_Size(appends), topics = 0;
    for (Py_ssize_t start = 0; start < count; topics++)
        if ((start = topic_end(appends, start)) < 0)
            return false;
    put_length(out, 4, topics);
    for (Py_ssize_t position = 0; position < count;) {
        Py_ssize_t end = topics == 1 ? count : topic_end(appends, position);
        if (end < 0 || !put_topic(out, PyList_GetItem(appends, position)))
            return false;
        put_length(out, 4, end - position);
        for (; position < end; position++)
            if (!put_partition(out, PyList_GetItem(appends, position), PyList_GetItem(outcomes, first + position), partitions))
                return false;
        put_no_tags(out);
    }
    put_number(out, 4, 0); /* throttle time */
    put_no_tags(out);
    return true;
}

static PyObject *respond(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    long long version, correlation_id, first;
    (void)module;
    PyObject *appends = count == 4 && Append != NULL ? borrow(args[0], name_appends) : NULL;
    if (appends == NULL || !PyList_Check(appends) || !PyList_Check(args[1]) || !PyDict_Check(args[3])
        || !is_integer(args[2], &first) || first < 0 || first > PyList_Size(args[1])
        || !is_integer(borrow(args[0], name_version), &version)
        || !is_integer(borrow(args[0], name_correlation_id), &correlation_id))
        return PyErr_Format(PyExc_TypeError, "respond(request, outcomes, start, partitions) must follow learn()");
    uint8_t *buffer = PyMem_Malloc(ENVELOPE_BYTES_MAX + PyList_Size(appends) * BATCH_BYTES_MAX);
    if (buffer == NULL)
        return PyErr_NoMemory();
    Writer out = {buffer + 4, (int)version};
    put_number(&out, 4, correlation_id);
    put_no_tags(&out);
    PyObject *response = NULL;
    if (put_body(&out, appends, args[1], first, args[3])) {
        Py_ssize_t size = out.at - buffer;
        put_number(&(Writer){buffer, 0}, 4, size - 4);
        response = PyBytes_FromStringAndSize((const char *)buffer, size);
    }
    PyMem_Free(buffer);
    return response != NULL || PyErr_Occurred() ? response : Py_NewRef(Py_None);
}

/* The module ---------------------------------------------------------------------------------- */

static PyObject *learn(PyObject *module, PyObject *args)
{
    (void)module;
#define AS_INTERNED(name) \
    if ((name_##name = PyUnicode_InternFromString(#name)) == NULL) \
        return NULL;
    NAMES(AS_INTERNED)
    if (!PyArg_ParseTuple(args, "OOOOOOOn", &Append, &Inline, &ProducerStamp, &ValidatedProduce,
            &partition_name, &crc32c, &walk_records, &batches_max)) {
        Append = NULL;
        return NULL;
    }
    Py_INCREF(args); /* keeps them alive */
    Py_RETURN_NONE;
}

static PyMethodDef methods[] = {
    {"read", (PyCFunction)(void (*)(void))read_frame, METH_FASTCALL, "See produce_codec.py."},
    {"respond", (PyCFunction)(void (*)(void))respond, METH_FASTCALL, "See produce_codec.py."},
    {"learn", learn, METH_VARARGS, "See produce_codec.py."},
    {NULL, NULL, 0, NULL},
};

static int add_version(PyObject *module)
{
    return PyModule_AddIntConstant(module, "VERSION", VERSION);
}

static PyModuleDef_Slot slots[] = {
    {Py_mod_exec, add_version},
    {0, NULL},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, "_produce", "Reads Produce requests and writes their responses.", 0,
    methods, slots, NULL, NULL, NULL,
};

PyMODINIT_FUNC PyInit__produce(void)
{
    return PyModuleDef_Init(&definition);
}
