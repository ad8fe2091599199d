// Go's net/http. See main.ts.
package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func run(client *http.Client, action string, body []byte) string {
	url := os.Args[1] + action
	switch action {
	case "cancel":
		must(client.Get(url)).Body.Close()
		return action
	case "download":
		response := must(client.Get(url))
		return fmt.Sprintf("%s %d %d", action, response.StatusCode, len(must(io.ReadAll(response.Body))))
	}
	response := must(client.Post(url, "application/octet-stream", bytes.NewReader(body)))
	defer response.Body.Close()
	must(io.ReadAll(response.Body))
	return fmt.Sprintf("%s %d", action, response.StatusCode)
}

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Args[2])))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	client := &http.Client{Transport: transport, Timeout: time.Minute}
	body := must(os.ReadFile(os.Args[3]))
	// Requests share a connection only when it is open.
	run(client, "download", body)
	actions := []string{"upload", "download", "cancel", "refuse", "forbid"}
	lines := make(chan string)
	for i := 0; i < 4*len(actions); i++ {
		go func(action string) { lines <- run(client, action, body) }(actions[i%len(actions)])
	}
	for i := 0; i < 4*len(actions); i++ {
		fmt.Println(<-lines)
	}
}
