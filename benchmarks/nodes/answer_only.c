/* A stub node that only responds, for measuring the overhead of the workbench.
 *
 * It relies on the workbench's message layout: src, dest and body in that order, no spaces around
 * keys, and msg_id last in the body. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char *reply_to(const char *line, long number, char *buffer, size_t size) {
  if (strstr(line, "\"type\":\"send\"")) {
    snprintf(buffer, size, "\"type\":\"send_ok\",\"offset\":%ld", number);
    return buffer;
  }
  if (strstr(line, "\"type\":\"poll\"")) return "\"type\":\"poll_ok\",\"msgs\":{}";
  if (strstr(line, "\"type\":\"list_committed_offsets\""))
    return "\"type\":\"list_committed_offsets_ok\",\"offsets\":{}";
  if (strstr(line, "\"type\":\"commit_offsets\"")) return "\"type\":\"commit_offsets_ok\"";
  return "\"type\":\"init_ok\"";
}

/* Copy the string value of a field that precedes the body. */
static void copy_name(const char *line, const char *field, char *name) {
  const char *begin = strstr(line, field) + strlen(field);
  size_t length = strcspn(begin, "\"");
  if (length > 31) length = 31;
  memcpy(name, begin, length);
  name[length] = '\0';
}

int main(void) {
  char *line = NULL, buffer[64], src[32], dest[32];
  size_t capacity = 0;
  setvbuf(stdout, NULL, _IOLBF, 1 << 16);
  for (long number = 0; getline(&line, &capacity, stdin) > 0; number++) {
    const char *id = strstr(line, "\"msg_id\":");
    if (id == NULL) continue;
    copy_name(line, "\"src\":\"", src);
    copy_name(line, "\"dest\":\"", dest);
    printf("{\"src\":\"%s\",\"dest\":\"%s\",\"body\":{%s,\"in_reply_to\":%ld}}\n", dest, src,
           reply_to(line, number, buffer, sizeof buffer), atol(id + 9));
  }
  return 0;
}
