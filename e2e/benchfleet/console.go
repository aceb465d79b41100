//go:build linux

package main

import (
	"context"
	"regexp"
	"time"
)

// consolePause is the delay between a page load and the next request. It equals PAUSE in live.js, the console's auto-refresh script.
const consolePause = 300 * time.Millisecond

// browse simulates a browser with the web console's overview open until ctx ends, and returns the page latencies. It makes the same
// requests as live.js, and switches to the next server after a failure.
func (f *fleet) browse(ctx context.Context) (pages probes) {
	refresh, servers := regexp.MustCompile(`data-seconds="(\d+)"\s+data-after="(\d+)"`), f.servers()
	for {
		s, began := servers[pages.failures%len(servers)], time.Now()
		page, err := s.get(ctx, "/")
		took := time.Since(began)
		if sleep(ctx, consolePause) != nil {
			return pages
		}
		found := refresh.FindStringSubmatch(page)
		if err != nil || found == nil {
			pages.failures++
			continue
		}
		pages.latencies = append(pages.latencies, took)
		// Long-poll for a change, with the parameters that the page supplied.
		_, _ = s.get(ctx, "/changes?seconds="+found[1]+"&after="+found[2]) // However the wait ends, the page is fetched again.
	}
}
