/* The first process of a pod, which only keeps its namespaces alive. */
#include <signal.h>
#include <unistd.h>

static void leave(int) { _exit(0); }

int main() {
  signal(SIGTERM, leave);
  for (;;) pause();
}
