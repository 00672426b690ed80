// Prints the messages that Graylog's library reads on the address in the first argument, as lines of JSON.
package main

import (
	"bufio"
	"bytes"
	"log"
	"net"
	"os"

	"github.com/Graylog2/go-gelf/gelf"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func show(message *gelf.Message) {
	var line bytes.Buffer
	must(0, message.MarshalJSONBuf(&line))
	os.Stdout.WriteString(line.String() + "\n")
}

// The library does not export its reader for TCP.
func readStream(connection net.Conn) {
	for stream := bufio.NewReader(connection); ; {
		frame, err := stream.ReadBytes(0)
		if err != nil {
			return
		}
		var message gelf.Message
		must(0, message.UnmarshalJSON(frame[:len(frame)-1]))
		show(&message)
	}
}

func main() {
	datagrams, streams := must(gelf.NewReader(os.Args[1])), must(net.Listen("tcp", os.Args[1]))
	go func() {
		for {
			go readStream(must(streams.Accept()))
		}
	}()
	for {
		show(must(datagrams.ReadMessage()))
	}
}
