// Prints how many keys the SSH agent has. The tests' image has no program that can ask.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

int main(void) {
    struct sockaddr_un address = {AF_UNIX};
    strncpy(address.sun_path, getenv("SSH_AUTH_SOCK"), sizeof address.sun_path - 1);
    unsigned char request_identities[] = {0, 0, 0, 1, 11}, answer[9];
    int agent = socket(AF_UNIX, SOCK_STREAM, 0);
    if (connect(agent, (struct sockaddr *)&address, sizeof address) != 0 ||
        send(agent, request_identities, sizeof request_identities, 0) < 0 ||
        recv(agent, answer, sizeof answer, MSG_WAITALL) != sizeof answer) {
        perror("agent");
        return 1;
    }
    printf("keys: %d\n", answer[8]);
}
