package boot

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// maxProgramBytes limits the size of an agent or helper binary.
const maxProgramBytes = 256 << 20

// architectures that agents are served for, by GOARCH.
var architectures = []string{"amd64", "arm64"}

// helpers are the programs that an agent downloads if its machine lacks the feature.
var helpers = []string{"wireguard"}

// Agents holds the agent and helper binaries. They are opened once, so replacing a file changes neither what is served nor its hash.
type Agents struct {
	byArch map[string]program
	// helpers by NAME/GOARCH.
	helpers map[string]program
}

// program is an open agent or helper binary.
type program struct {
	content *io.SectionReader
	sha256  [sha256.Size]byte
	file    fs.File
}

// OpenAgents opens provisionr-agent-GOARCH, of which there must be at least one, and provisionr-wireguard-GOARCH for every
// architecture that the directory has. Its files must implement [io.ReaderAt].
func OpenAgents(dir fs.FS) (*Agents, error) {
	a := &Agents{byArch: map[string]program{}, helpers: map[string]program{}}
	for _, arch := range architectures {
		err := addProgram(a.byArch, arch, dir, "provisionr-agent-"+arch)
		for _, helper := range helpers {
			err = errors.Join(err, addProgram(a.helpers, helper+"/"+arch, dir, "provisionr-"+helper+"-"+arch))
		}
		if err != nil {
			return nil, errors.Join(err, a.Close())
		}
	}
	if len(a.byArch) == 0 {
		return nil, errs.New(errs.NotFound, "cannot find an agent binary: there is no provisionr-agent-amd64 or provisionr-agent-arm64").
			WithHint("build them with: make build")
	}
	return a, nil
}

// addProgram opens a program and adds it to a map. A missing file is skipped.
func addProgram(into map[string]program, key string, dir fs.FS, name string) error {
	opened, err := open(dir, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return errs.New(errs.Internal, "cannot open program %s: %w", name, err)
	}
	into[key] = opened
	return nil
}

func open(dir fs.FS, name string) (program, error) {
	file, err := dir.Open(name)
	if err != nil {
		return program{}, err
	}
	info, err := file.Stat()
	at, seekable := file.(io.ReaderAt)
	if err != nil || !seekable || !info.Mode().IsRegular() || info.Size() > maxProgramBytes {
		return program{}, errors.Join(err, file.Close(), errs.New(errs.Invalid, "it is not a regular file of at most %d bytes", maxProgramBytes))
	}
	content, h := io.NewSectionReader(at, 0, info.Size()), sha256.New()
	if _, err := io.Copy(h, content); err != nil {
		return program{}, errors.Join(err, file.Close())
	}
	return program{content: content, sha256: [sha256.Size]byte(h.Sum(nil)), file: file}, nil
}

// SHA256 returns the hexadecimal hash of the agent for each GOARCH, in the form that a machine's user-data contains.
func (a *Agents) SHA256() map[string]string {
	hashes := map[string]string{}
	for arch, agent := range a.byArch {
		hashes[arch] = hex.EncodeToString(agent.sha256[:])
	}
	return hashes
}

// Agent returns the hash of the agent for a GOARCH, or nil.
func (a *Agents) Agent(goarch string) []byte {
	program, ok := a.byArch[goarch]
	if !ok {
		return nil
	}
	return program.sha256[:]
}

// Helpers returns the hashes of the helpers, by NAME/GOARCH as wireguard/amd64.
func (a *Agents) Helpers() map[string][]byte {
	hashes := map[string][]byte{}
	for key, helper := range a.helpers {
		hashes[key] = helper.sha256[:]
	}
	return hashes
}

// Program returns the agent or helper binary that has the given hash.
func (a *Agents) Program(sha256 []byte) (content io.ReaderAt, size int64, ok bool) {
	for _, all := range []map[string]program{a.byArch, a.helpers} {
		for _, program := range all {
			if bytes.Equal(program.sha256[:], sha256) {
				return program.content, program.content.Size(), true
			}
		}
	}
	return nil, 0, false
}

// Close closes the files. Requests must have ended.
func (a *Agents) Close() error {
	var all error
	for _, programs := range []map[string]program{a.byArch, a.helpers} {
		for _, program := range programs {
			all = errors.Join(all, program.file.Close())
		}
	}
	return all
}

// serveAgent serves the binary, with conditional and range requests (RFC 9110 sections 13 and 14).
func (h *Handler) serveAgent(w http.ResponseWriter, r *http.Request) {
	agent, ok := h.config.Agents.byArch[r.PathValue("goarch")]
	if !ok {
		http.Error(w, "no agent for this architecture", http.StatusNotFound)
		return
	}
	select {
	case h.downloads <- struct{}{}:
		defer func() { <-h.downloads }()
	default:
		w.Header().Set("Retry-After", "2")
		http.Error(w, "too many downloads at once", http.StatusServiceUnavailable)
		return
	}
	// A client that stops reading must not hold a download slot forever.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(downloadTimeout))
	w.Header().Set("ETag", `"`+hex.EncodeToString(agent.sha256[:])+`"`)
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, io.NewSectionReader(agent.content, 0, agent.content.Size()))
}
