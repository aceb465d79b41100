package starts

import (
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
)

// settledAfter is the age from which a file's time is sure to change with its next write, however coarse the file system's clock.
const settledAfter = 2 * time.Second

// cachedHash is the hash that a regular file had at its change time.
type cachedHash struct {
	changed time.Time
	sum     string
}

// Hash is like the function [Hash], but reads a regular file again only after it has changed.
func (p *Pool) Hash(files []string) (map[string]string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make(map[string]string, len(files))
	for _, file := range files {
		st, err := conffile.Stat(p.host, file)
		changed := linux.Ctime(&st)
		isSettled := err == nil && st.Mode&syscall.S_IFMT == syscall.S_IFREG && time.Since(changed) > settledAfter
		if known := p.hashes[file]; isSettled && known.changed.Equal(changed) {
			all[file] = known.sum
			continue
		}
		now, err := Hash(p.host, []string{file})
		if err != nil {
			return nil, err
		}
		all[file] = now[file]
		if isSettled {
			p.hashes[file] = cachedHash{changed, now[file]}
		}
	}
	return all, nil
}
