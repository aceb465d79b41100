//go:build linux

// Command bench-dns compares the throughput and memory use of our DNS server with those of NSD and Knot, using the same zones and
// queries. Start it with tools/bench-dns/run.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// bench contains the benchmark's settings from the command line.
type bench struct {
	stage
	ctx     context.Context
	rounds  int
	length  time.Duration
	loadCPU int
	quick   bool
}

func main() {
	log.SetFlags(0)
	// The servers are terminated when the thread that started them exits (Pdeathsig), so stay on one thread.
	runtime.LockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	b := bench{ctx: ctx}
	sizes := flag.String("hosts", "10000,100000", "numbers of hosts to measure with")
	flag.StringVar(&b.dir, "dir", "", "directory for everything (required)")
	flag.StringVar(&b.provisionr, "provisionr", "", "our program (required)")
	flag.IntVar(&b.rounds, "rounds", 15, "rounds in which all servers take turns")
	flag.DurationVar(&b.length, "length", time.Second, "how long a server is loaded in a round")
	flag.IntVar(&b.cpu, "server-cpu", 0, "processor that servers are pinned to")
	flag.IntVar(&b.loadCPU, "load-cpu", 1, "processor that the load comes from")
	flag.BoolVar(&b.quick, "quick", false, "measure no memory")
	flag.Parse()
	for size := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(size)
		if err == nil {
			err = b.size(hosts(n))
		}
		if err != nil {
			log.Fatalf("bench-dns: %v", err)
		}
	}
}

// size runs the whole benchmark for zones with n hosts.
func (b bench) size(n hosts) error {
	b.hosts = n
	root := filepath.Join(b.dir, fmt.Sprint(int(n)))
	b.dir = root
	for i := range b.ports {
		var err error
		if b.ports[i], err = freePort(); err != nil {
			return err
		}
	}
	if err := b.writeZones(); err != nil {
		return err
	}
	queries := n.queries(1 << 18)
	empty, err := b.empty()
	if err != nil {
		return err
	}
	fmt.Printf("%d hosts, servers on one processor and the load on another\n", n)
	return b.with(queries, func(all []*server) error {
		t := newTable(fmt.Sprintf("dns_%dk", n/1000))
		if err := b.throughput(t, all, queries); err != nil {
			return err
		}
		t.report()
		if b.quick {
			return nil
		}
		return b.memory(t, all, empty)
	})
}

// settle is how long a server idles before its memory is measured.
const settle = 10 * time.Second

// empty returns each server's memory use without any hosts, as a baseline. It also applies the zones to our server, which stores them
// in its data directory for its next start.
func (b bench) empty() (map[string]int, error) {
	sizes, s := map[string]int{}, b.stage
	s.hosts, s.dir = 0, filepath.Join(b.dir, "empty")
	starts := []func() (*server, error){s.nsd, s.knot, b.ours}
	for _, start := range starts {
		one, err := start()
		if err != nil {
			return nil, err
		}
		if !b.quick {
			b.pause(settle)
		}
		if sizes[one.name], err = one.memory(); err == nil && one.name == "provisionr" {
			err = b.apply()
		}
		one.stop()
		if err = errors.Join(err, b.ctx.Err()); err != nil {
			return nil, err
		}
	}
	return sizes, nil
}

func (b bench) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-b.ctx.Done():
	}
}

// with starts all servers, waits until each answers correctly, and calls use. It always stops the servers before returning.
func (b bench) with(queries []query, use func([]*server) error) error {
	var all []*server
	defer func() {
		for _, s := range all {
			s.stop()
		}
	}()
	add := func(s *server, err error) error {
		if err != nil {
			return err
		}
		all = append(all, s)
		return s.await("it answers", func() bool {
			_, err := load{port: s.port, queries: queries, length: 100 * time.Millisecond, cpu: b.loadCPU, sample: sampled}.run()
			return err == nil
		})
	}
	for _, start := range []func() (*server, error){b.ours, b.nsd, b.knot} {
		if err := add(start()); err != nil {
			return err
		}
	}
	for _, s := range all {
		// Verify every answer of one run before measuring.
		if _, err := b.send(s, load{queries: queries, length: b.length, sample: 1}); err != nil {
			return err
		}
	}
	return use(all)
}
