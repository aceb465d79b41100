// Outageapp is the workload that runs on machines in the outage tests. Without arguments, it is an HTTP server. Given a pool's DNS
// name, it is a client that calls all the pool's machines in a loop, and prints one line for each round.
package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"
)

// responseDelay slows down the server, so that the client needs no pause between its calls.
const responseDelay = 50 * time.Millisecond

func main() {
	if len(os.Args) == 1 {
		log.Fatal(serve())
	}
	for {
		answers, err := callAll(os.Args[1])
		if err != nil {
			answers = "failed: " + err.Error()
			time.Sleep(responseDelay)
		}
		fmt.Println(answers)
	}
}

// serve responds to every request with a text that is unique to this process, so that clients notice a restart.
func serve() error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	answer := name + " " + rand.Text()
	return http.ListenAndServe(":8080", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(responseDelay)
		fmt.Fprint(w, answer)
	}))
}

// callAll resolves a name, calls each of its addresses once on a new connection, and returns the answers in one line.
func callAll(name string) (string, error) {
	addresses, err := net.LookupHost(name)
	if err != nil {
		return "", err
	}
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	var answers []string
	for _, address := range addresses {
		response, err := client.Get("http://" + net.JoinHostPort(address, "8080"))
		if err != nil {
			return "", err
		}
		answer, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			return "", err
		}
		answers = append(answers, string(answer))
	}
	slices.Sort(answers)
	return strings.Join(answers, ", "), nil
}
