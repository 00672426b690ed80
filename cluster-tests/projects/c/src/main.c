#include <stdio.h>
#include <unistd.h>
#include <zlib.h>

int main(void) {
    printf("hello %lx as %u\n", crc32(0, (const Bytef *)"123456789", 9), getuid());
    return 0;
}
