package aptcache

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
)

// fetch is a download in progress. It is written to a temporary file, from which any number of readers (the proxy's clients) stream the
// bytes as they arrive.
type fetch struct {
	mu sync.Mutex
	fetchState
	readers int
}

// fetchState is the progress of a download.
type fetchState struct {
	// changed is closed and replaced on every update, to wake the readers.
	changed chan struct{}
	// file is the partial download, length the announced size or -1, and size the number of bytes received.
	file         *os.File
	length, size int64
	done         bool
	err          error
}

func newFetch() *fetch {
	return &fetch{fetchState: fetchState{changed: make(chan struct{}), length: -1}}
}

// update changes the state under the lock and wakes the readers.
func (f *fetch) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	close(f.changed)
	f.changed = make(chan struct{})
}

// begin opens the partial download for the readers. The separate descriptor stays valid after a rename or removal.
func (f *fetch) begin(path string, length int64) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	f.update(func() { f.file, f.length = file, length })
	return nil
}

func (f *fetch) advance(n int) { f.update(func() { f.size += int64(n) }) }

func (f *fetch) finish(err error) {
	f.update(func() { f.done, f.err = true, err; f.closeIfUnused() })
}

func (f *fetch) addReader() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readers++
}

func (f *fetch) removeReader() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readers--
	f.closeIfUnused()
}

// closeIfUnused closes the file once the download is done and the last reader has left. The caller must hold f.mu.
func (f *fetch) closeIfUnused() {
	if f.done && f.readers == 0 && f.file != nil {
		_ = f.file.Close() // only read
		f.file = nil
	}
}

func (f *fetch) snapshot() fetchState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fetchState
}

// copyTo answers a reader's request with the bytes as they arrive. A fetch that fails after the first byte breaks the connection,
// so that apt detects the failure.
func (f *fetch) copyTo(w http.ResponseWriter, r *http.Request) {
	var sent int64
	started := false
	for {
		s := f.snapshot()
		if s.file != nil && !started && s.err == nil {
			started = true
			w.Header().Set("Content-Type", "application/octet-stream")
			if s.length >= 0 {
				w.Header().Set("Content-Length", strconv.FormatInt(s.length, 10))
			}
			w.WriteHeader(http.StatusOK)
		}
		if started && s.size > sent {
			n, err := io.Copy(w, io.NewSectionReader(s.file, sent, s.size-sent))
			if err != nil {
				return // the client left
			}
			sent += n
		}
		if s.done {
			f.finishResponse(w, s.err, started)
			return
		}
		select {
		case <-s.changed:
		case <-r.Context().Done():
			return
		}
	}
}

// finishResponse reports the download's error, if any, to the client. started says whether the response header has been sent.
func (f *fetch) finishResponse(w http.ResponseWriter, err error, started bool) {
	switch {
	case err == nil:
	case started:
		panic(http.ErrAbortHandler) // net/http's way to break a connection in mid-answer
	default:
		if upstream, ok := errors.AsType[*statusError](err); ok {
			http.Error(w, err.Error(), upstream.status)
			return
		}
		http.Error(w, "upstream cannot be reached: "+errorWithoutURL(err), http.StatusBadGateway)
	}
}

// filesToEvict returns the names of the least recently used files that must go for the rest to fit in maxBytes.
func filesToEvict(files []fs.FileInfo, maxBytes int64) []string {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var names []string
	var total int64
	for _, f := range files {
		if total += f.Size(); total > maxBytes {
			names = append(names, f.Name())
		}
	}
	return names
}
