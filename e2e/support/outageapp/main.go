// Outageapp is the service of the tests of outages. With a pool's DNS name as its argument, it is that service's client instead.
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

// answerTime is how long an answer takes, so that the client needs no pause between its calls.
const answerTime = 50 * time.Millisecond

func main() {
	if len(os.Args) == 1 {
		log.Fatal(serve())
	}
	for {
		answers, err := callAll(os.Args[1])
		if err != nil {
			answers = "failed: " + err.Error()
			time.Sleep(answerTime)
		}
		fmt.Println(answers)
	}
}

// serve gives an answer that is unique to this process, so that clients notice a restart.
func serve() error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	answer := name + " " + rand.Text()
	return http.ListenAndServe(":8080", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(answerTime)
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
