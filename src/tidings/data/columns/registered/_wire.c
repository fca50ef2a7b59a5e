/* Splits Avro and Protobuf payloads into one set of buffers for each node of a plan.
 *
 * wire.py describes the plan and the buffers. This module knows the two encodings, but no schema
 * and no column type. It rejects every payload that is not in the usual form, and the Python
 * decoder then decides what it means. It never reads outside the buffer it was given.
 */

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdbool.h> /* GCC 12 lacks the keywords bool, nullptr and constexpr of C23. */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#if defined(__BYTE_ORDER__) && __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "fixed-size numbers are copied unchanged, which requires a little-endian machine"
#endif

enum {
    DEPTH_MAX = 200,      /* This bounds the recursion while a recursive type is skipped. */
    VALUES_PER_BYTE = 16, /* This bounds the time and memory for values that take no bytes. */
    DECIMAL_BYTES = 16,
};

/* The order must match `Op` in wire.py. */
typedef enum {
    NOTHING, VARINT, ZIGZAG, FIXED, BYTES, STRING, DECIMAL,
    RECORD, UNION, BLOCKS, SPAN,
    MESSAGE, SINGULAR, REPEATED, OCCURRENCES, OPTIONAL,
    OP_COUNT
} Op;

typedef enum { WIRE_VARINT = 0, WIRE_64 = 1, WIRE_SIZED = 2, WIRE_32 = 5 } WireType;

typedef struct {
    uint8_t *start;
    size_t size, capacity;
} Buffer;

typedef struct Node {
    int op;
    long long low, high, size;
    int number, oneof, skips_unknown;
    Py_ssize_t child_count;
    struct Node **children;
    int32_t count, last_message;
    Buffer data, indexes, rows;
} Node;

typedef struct {
    const uint8_t *at, *end;
} Cursor;

typedef struct {
    Node *nodes;
    Py_ssize_t node_count;
    bool is_avro, is_out_of_memory;
    int32_t row;
    int64_t values_left;
} Reader;

/* Buffers ------------------------------------------------------------------------------------ */

static bool grow(Reader *reader, Buffer *buffer, size_t size)
{
    size_t capacity = 2 * (buffer->size + size) + 64;
    uint8_t *start = buffer->size + size > INT32_MAX ? NULL : realloc(buffer->start, capacity);
    if (start == NULL) {
        reader->is_out_of_memory = true;
        return false;
    }
    buffer->start = start;
    buffer->capacity = capacity > INT32_MAX ? INT32_MAX : capacity;
    return true;
}

static inline bool append(Reader *reader, Buffer *buffer, const void *bytes, size_t size)
{
    if (size >= buffer->capacity - buffer->size && !grow(reader, buffer, size))
        return false;
    memcpy(buffer->start + buffer->size, bytes, size);
    buffer->size += size;
    return true;
}

static inline bool append_index(Reader *reader, Buffer *buffer, int32_t index)
{
    return append(reader, buffer, &index, sizeof index);
}

/* Count one more value of a node, which belongs to the current payload. */
static inline bool count_value(Reader *reader, Node *node)
{
    node->count++;
    return --reader->values_left >= 0 && append_index(reader, &node->rows, reader->row);
}

static void clear(Reader *reader)
{
    for (Node *node = reader->nodes; node < reader->nodes + reader->node_count; node++) {
        node->count = node->last_message = 0;
        node->data.size = node->indexes.size = node->rows.size = 0;
        if (node->op != UNION && node->op != SINGULAR)
            append_index(reader, &node->indexes, 0);
    }
}

/* Scalars ------------------------------------------------------------------------------------ */

static inline bool read_varint(Cursor *cursor, uint64_t *value)
{
    uint64_t bits = 0;
    for (int shift = 0; shift < 64 && cursor->at < cursor->end; shift += 7) {
        uint64_t byte = *cursor->at++;
        bits |= (byte & 0x7F) << shift;
        if (byte < 0x80) {
            *value = bits;
            return shift < 63 || byte <= 1;
        }
    }
    return false;
}

static inline bool read_zigzag(Cursor *cursor, int64_t *value)
{
    uint64_t bits;
    if (!read_varint(cursor, &bits))
        return false;
    *value = (int64_t)(bits >> 1) ^ -(int64_t)(bits & 1);
    return true;
}

static inline bool take(Cursor *cursor, int64_t size, Cursor *taken)
{
    if (size < 0 || size > cursor->end - cursor->at)
        return false;
    *taken = (Cursor){cursor->at, cursor->at + size};
    cursor->at += size;
    return true;
}

static inline bool take_sized(const Reader *reader, Cursor *cursor, Cursor *taken)
{
    int64_t size;
    if (reader->is_avro)
        return read_zigzag(cursor, &size) && take(cursor, size, taken);
    const uint8_t *start = cursor->at;
    return read_varint(cursor, (uint64_t *)&size) && cursor->at - start <= 5
           && take(cursor, size, taken);
}

static bool is_utf8(Cursor text)
{
    static const uint32_t smallest[] = {0, 0x80, 0x800, 0x10000};
    while (text.at < text.end) {
        uint32_t point = *text.at++;
        if (point < 0x80)
            continue;
        int rest = point >= 0xF0 ? 3 : point >= 0xE0 ? 2 : 1;
        if (point < 0xC0 || point > 0xF7 || rest > text.end - text.at)
            return false;
        point &= 0x3Fu >> rest;
        for (int index = 0; index < rest; index++) {
            if ((*text.at & 0xC0) != 0x80)
                return false;
            point = point << 6 | (*text.at++ & 0x3F);
        }
        if (point < smallest[rest] || point > 0x10FFFF || (point >= 0xD800 && point <= 0xDFFF))
            return false;
    }
    return true;
}

/* Append a big-endian two's-complement integer as 16 little-endian bytes, if it fits. */
static bool append_decimal(Reader *reader, Node *node, Cursor digits)
{
    uint8_t sign = digits.at < digits.end && *digits.at >= 0x80 ? 0xFF : 0;
    uint8_t bytes[DECIMAL_BYTES];
    for (int index = 0; index < DECIMAL_BYTES; index++)
        bytes[index] = digits.at < digits.end ? *--digits.end : sign;
    while (digits.at < digits.end)
        if (*digits.at++ != sign)
            return false;
    return !((bytes[DECIMAL_BYTES - 1] ^ sign) & 0x80)
           && append(reader, &node->data, bytes, sizeof bytes);
}

static inline bool append_bytes(Reader *reader, Node *node, Cursor bytes)
{
    return append(reader, &node->data, bytes.at, (size_t)(bytes.end - bytes.at));
}

static inline bool end_bytes(Reader *reader, Node *node)
{
    return append_index(reader, &node->indexes, (int32_t)node->data.size);
}

/* Avro --------------------------------------------------------------------------------------- */

static bool read_value(Reader *reader, Node *node, Cursor *cursor, int depth);

/* Read the header of a block of an array or map. The count is 0 after the last block. */
static bool read_block(Cursor *cursor, int64_t *count)
{
    int64_t size;
    if (!read_zigzag(cursor, count) || *count == INT64_MIN)
        return false;
    if (*count >= 0)
        return true;
    *count = -*count;
    return read_zigzag(cursor, &size);
}

static Node *read_member(const Node *node, Cursor *cursor, int64_t *index)
{
    bool is_valid = read_zigzag(cursor, index) && *index >= 0 && *index < node->child_count;
    return is_valid ? node->children[*index] : NULL;
}

static bool skip_value(Reader *reader, const Node *node, Cursor *cursor, int depth)
{
    int64_t number;
    Cursor bytes;
    const Node *member;
    if (depth > DEPTH_MAX || --reader->values_left < 0)
        return false;
    switch (node->op) {
    case NOTHING:
        return true;
    case ZIGZAG:
        return read_zigzag(cursor, &number);
    case FIXED:
        return take(cursor, node->size, &bytes);
    case BYTES:
        return take_sized(reader, cursor, &bytes);
    case RECORD:
        for (Py_ssize_t index = 0; index < node->child_count; index++)
            if (!skip_value(reader, node->children[index], cursor, depth + 1))
                return false;
        return true;
    case UNION:
        member = read_member(node, cursor, &number);
        return member != NULL && skip_value(reader, member, cursor, depth + 1);
    case BLOCKS:
        while (read_block(cursor, &number)) {
            if (number == 0)
                return true;
            while (number--)
                if (!skip_value(reader, node->children[0], cursor, depth + 1))
                    return false;
        }
        return false;
    default:
        return false;
    }
}

/* Note which child has the next value of a UNION or SINGULAR node, and where. */
static inline bool select_child(Reader *reader, Node *node, int32_t index)
{
    const Node *child = node->children[index];
    return append_index(reader, &node->data, index)
           && append_index(reader, &node->indexes, child->op == NOTHING ? 0 : child->count);
}

static bool read_blocks(Reader *reader, Node *node, Cursor *cursor, int depth)
{
    int64_t count;
    while (read_block(cursor, &count)) {
        if (count == 0)
            return append_index(reader, &node->indexes, node->children[0]->count);
        while (count--)
            if (!read_value(reader, node->children[0], cursor, depth + 1))
                return false;
    }
    return false;
}

/* Protobuf ----------------------------------------------------------------------------------- */

static WireType wire_type_of(const Node *node)
{
    if (node->op == FIXED)
        return node->size == 4 ? WIRE_32 : WIRE_64;
    return node->op == VARINT || node->op == ZIGZAG ? WIRE_VARINT : WIRE_SIZED;
}

static bool skip_field(const Reader *reader, WireType wire_type, Cursor *cursor)
{
    uint64_t number;
    Cursor bytes;
    switch (wire_type) {
    case WIRE_VARINT:
        return read_varint(cursor, &number);
    case WIRE_SIZED:
        return take_sized(reader, cursor, &bytes);
    case WIRE_32:
    case WIRE_64:
        return take(cursor, wire_type == WIRE_32 ? 4 : 8, &bytes);
    default:
        return false;
    }
}

static Node *find_field(const Node *message, uint64_t number)
{
    Py_ssize_t low = 0, high = message->child_count;
    while (low < high) {
        Py_ssize_t middle = (low + high) / 2;
        Node *field = message->children[middle];
        if ((uint64_t)field->number == number)
            return field;
        if ((uint64_t)field->number < number)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

static bool read_repeated(Reader *reader, Node *item, WireType wire_type, Cursor *cursor, int depth)
{
    Cursor packed;
    if (wire_type == wire_type_of(item))
        return read_value(reader, item, cursor, depth);
    if (wire_type != WIRE_SIZED || !take_sized(reader, cursor, &packed))
        return false;
    while (packed.at < packed.end)
        if (!read_value(reader, item, &packed, depth))
            return false;
    return true;
}

/* Give each field but the OPTIONAL ones one value for the message that has just been read. */
static bool end_fields(Reader *reader, const Node *message)
{
    for (Py_ssize_t index = 0; index < message->child_count; index++) {
        Node *field = message->children[index];
        if (field->op == OPTIONAL || field->count == message->count)
            continue;
        bool is_stored = field->op == SINGULAR ? select_child(reader, field, 0)
                         : field->op == REPEATED
                             ? append_index(reader, &field->indexes, field->children[0]->count)
                             : end_bytes(reader, field);
        if (!is_stored || !count_value(reader, field))
            return false;
    }
    return true;
}

static bool read_optional(Reader *reader, const Node *message, Node *field, Cursor *cursor, int depth)
{
    bool is_first = field->last_message != message->count;
    field->last_message = message->count;
    return is_first && append_index(reader, &field->data, message->count - 1)
           && count_value(reader, field) && read_value(reader, field->children[1], cursor, depth);
}

/* Read fields in any order. A field that overwrites another is rejected. */
static bool read_fields(Reader *reader, Node *message, Cursor cursor, int depth)
{
    uint64_t oneofs = 0, tag;
    while (cursor.at < cursor.end) {
        const uint8_t *start = cursor.at;
        if (!read_varint(&cursor, &tag) || cursor.at - start > 5 || tag < 8 || tag > UINT32_MAX)
            return false;
        WireType wire_type = tag & 7;
        Node *field = find_field(message, tag >> 3);
        if (field == NULL) {
            if (!message->skips_unknown || !skip_field(reader, wire_type, &cursor)
                || !append_index(reader, &message->data, reader->row))
                return false;
            continue;
        }
        if (field->oneof) {
            uint64_t bit = (uint64_t)1 << field->oneof % 64;
            if (oneofs & bit)
                return false;
            oneofs |= bit;
        }
        bool is_read;
        if (field->op == SINGULAR)
            is_read = field->count < message->count
                      && wire_type == wire_type_of(field->children[1])
                      && select_child(reader, field, 1) && count_value(reader, field)
                      && read_value(reader, field->children[1], &cursor, depth + 1);
        else if (field->op == OPTIONAL)
            is_read = wire_type == wire_type_of(field->children[1])
                      && read_optional(reader, message, field, &cursor, depth + 1);
        else if (field->op == REPEATED)
            is_read = read_repeated(reader, field->children[0], wire_type, &cursor, depth + 1);
        else
            is_read = skip_field(reader, wire_type, &cursor)
                      && append_bytes(reader, field, (Cursor){start, cursor.at});
        if (!is_read)
            return false;
    }
    return end_fields(reader, message);
}

/* Values and payloads ------------------------------------------------------------------------ */

static bool read_value(Reader *reader, Node *node, Cursor *cursor, int depth)
{
    int64_t number;
    Cursor bytes = *cursor;
    Node *member;
    if (depth > DEPTH_MAX || !count_value(reader, node))
        return false;
    switch (node->op) {
    case NOTHING:
        return true;
    case VARINT:
    case ZIGZAG:
        if (node->op == VARINT ? !read_varint(cursor, (uint64_t *)&number)
                               : !read_zigzag(cursor, &number))
            return false;
        return number >= node->low && number <= node->high
               && append(reader, &node->data, &number, sizeof number);
    case FIXED:
        return take(cursor, node->size, &bytes) && append_bytes(reader, node, bytes);
    case BYTES:
    case STRING:
        return take_sized(reader, cursor, &bytes) && (node->op == BYTES || is_utf8(bytes))
               && append_bytes(reader, node, bytes) && end_bytes(reader, node);
    case DECIMAL:
        return (node->size ? take(cursor, node->size, &bytes) : take_sized(reader, cursor, &bytes))
               && append_decimal(reader, node, bytes);
    case RECORD:
        for (Py_ssize_t index = 0; index < node->child_count; index++)
            if (!read_value(reader, node->children[index], cursor, depth + 1))
                return false;
        return true;
    case UNION:
        member = read_member(node, cursor, &number);
        return member != NULL && select_child(reader, node, (int32_t)number)
               && read_value(reader, member, cursor, depth + 1);
    case BLOCKS:
        return read_blocks(reader, node, cursor, depth);
    case SPAN:
        return skip_value(reader, node->children[0], cursor, depth + 1)
               && append_bytes(reader, node, (Cursor){bytes.at, cursor->at})
               && end_bytes(reader, node);
    case MESSAGE:
        return take_sized(reader, cursor, &bytes) && read_fields(reader, node, bytes, depth);
    default:
        return false;
    }
}

static bool read_payload(Reader *reader, Cursor payload)
{
    Node *root = reader->nodes;
    reader->values_left = 2 * reader->node_count + VALUES_PER_BYTE * (payload.end - payload.at);
    if (!reader->is_avro)
        return count_value(reader, root) && read_fields(reader, root, payload, 0);
    return read_value(reader, root, &payload, 0) && payload.at == payload.end;
}

/* A rejected payload leaves some of its values in the buffers. So one pass finds all such
 * payloads, and a second one skips them. */
static void read_payloads(Reader *reader, const Py_buffer *data, const Py_buffer *offsets,
                          Py_ssize_t start, bool *is_rejected)
{
    const int32_t *ends = offsets->buf;
    Py_ssize_t count = offsets->len / 4 - 1;
    for (bool is_complete = false; !is_complete && !reader->is_out_of_memory;) {
        is_complete = true;
        clear(reader);
        for (reader->row = 0; reader->row < count && !reader->is_out_of_memory; reader->row++) {
            Py_ssize_t first = ends[reader->row] + start, end = ends[reader->row + 1];
            if (is_rejected[reader->row] || first < 0 || first > end || end > data->len)
                continue;
            const uint8_t *bytes = data->buf;
            if (!read_payload(reader, (Cursor){bytes + first, bytes + end})) {
                is_rejected[reader->row] = true;
                is_complete = false;
                clear(reader);
            }
        }
    }
}

/* The plan ----------------------------------------------------------------------------------- */

static bool has_valid_children(const Node *node)
{
    if (node->op == MESSAGE)
        for (Py_ssize_t index = 0; index < node->child_count; index++)
            if (node->children[index]->op < SINGULAR)
                return false;
    if (node->op == SINGULAR || node->op == OPTIONAL)
        return node->child_count == 2;
    return node->child_count == 1 || (node->op != BLOCKS && node->op != SPAN && node->op != REPEATED);
}

static bool parse_node(Reader *reader, Node *node, PyObject *entry)
{
    PyObject *children;
    if (!PyArg_ParseTuple(entry, "iLLLiipO!", &node->op, &node->low, &node->high, &node->size,
                          &node->number, &node->oneof, &node->skips_unknown, &PyList_Type,
                          &children))
        return false;
    node->child_count = PyList_Size(children);
    node->children = calloc((size_t)node->child_count + 1, sizeof(Node *));
    if (node->children == NULL)
        return PyErr_NoMemory() != NULL;
    for (Py_ssize_t index = 0; index < node->child_count; index++) {
        Py_ssize_t child = PyLong_AsSsize_t(PyList_GetItem(children, index));
        if (child < 0 || child >= reader->node_count)
            return false;
        node->children[index] = reader->nodes + child;
    }
    return node->op >= 0 && node->op < OP_COUNT && node->oneof >= 0;
}

static bool parse_plan(Reader *reader, PyObject *plan)
{
    bool is_valid = reader->node_count > 0;
    for (Py_ssize_t index = 0; is_valid && index < reader->node_count; index++)
        is_valid = parse_node(reader, reader->nodes + index, PyList_GetItem(plan, index));
    for (Py_ssize_t index = 0; is_valid && index < reader->node_count; index++)
        is_valid = has_valid_children(reader->nodes + index);
    is_valid = is_valid && (reader->is_avro || reader->nodes->op == MESSAGE);
    if (!is_valid && !PyErr_Occurred())
        PyErr_SetString(PyExc_ValueError, "the plan is invalid");
    return is_valid;
}

static PyObject *bytes_of(const Buffer *buffer)
{
    return PyBytes_FromStringAndSize((const char *)buffer->start, (Py_ssize_t)buffer->size);
}

static PyObject *buffers_of(const Reader *reader)
{
    PyObject *results = PyList_New(reader->node_count);
    for (Py_ssize_t index = 0; results != NULL && index < reader->node_count; index++) {
        const Node *node = reader->nodes + index;
        PyObject *entry = Py_BuildValue("iNNN", node->count, bytes_of(&node->data),
                                        bytes_of(&node->indexes), bytes_of(&node->rows));
        if (entry == NULL)
            Py_CLEAR(results);
        else
            PyList_SetItem(results, index, entry);
    }
    return results;
}

static PyObject *split(PyObject *, PyObject *arguments)
{
    PyObject *plan, *results = NULL;
    Py_buffer data, offsets;
    Py_ssize_t start;
    int is_avro;
    if (!PyArg_ParseTuple(arguments, "O!py*y*n", &PyList_Type, &plan, &is_avro, &data, &offsets,
                          &start))
        return NULL;
    Reader reader = {.node_count = PyList_Size(plan), .is_avro = is_avro};
    reader.nodes = calloc((size_t)reader.node_count + 1, sizeof(Node));
    bool *is_rejected = calloc((size_t)offsets.len / 4 + 1, sizeof(bool));
    if (reader.nodes == NULL || is_rejected == NULL) {
        PyErr_NoMemory();
    } else if (parse_plan(&reader, plan)) {
        Py_BEGIN_ALLOW_THREADS
        read_payloads(&reader, &data, &offsets, start, is_rejected);
        Py_END_ALLOW_THREADS
        results = reader.is_out_of_memory ? PyErr_NoMemory() : buffers_of(&reader);
    }
    for (Py_ssize_t index = 0; reader.nodes != NULL && index < reader.node_count; index++) {
        Node *node = reader.nodes + index;
        free(node->children);
        free(node->data.start);
        free(node->indexes.start);
        free(node->rows.start);
    }
    free(reader.nodes);
    free(is_rejected);
    PyBuffer_Release(&data);
    PyBuffer_Release(&offsets);
    return results;
}

static PyMethodDef methods[] = {
    {"split", split, METH_VARARGS, "See wire.py."},
    {},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "_wire",
    .m_doc = "Splits Avro and Protobuf payloads into buffers.",
    .m_methods = methods,
};

PyMODINIT_FUNC PyInit__wire()
{
    return PyModuleDef_Init(&definition);
}
