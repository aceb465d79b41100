// Package cache keeps the machine's last desired state on disk, so that the agent can converge without a server.
//
// Each component is a file named by its SHA-256. One more file lists them and ends with its own checksum. A file that fails its
// checksum counts as missing. Writes are atomic and the list is written last, so a crash leaves the old state or the new one.
//
// A full disk must not cut a machine off from its servers, so what finds no room stays in memory until [Cache.Flush] can write it.
package cache

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"syscall"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	componentsDir = "components"
	desiredFile   = "desired"
	// maxFile bounds the size of one file.
	maxFile = desired.MaxComponent + sha256.Size
)

// Cache is the desired state on disk. It is safe for concurrent use.
type Cache struct {
	root     *os.Root
	validate func(*desired.State, *desired.Validator)

	mu      sync.Mutex
	have    map[string]bool // hashes of the components that were intact when last read
	desired *agentv1.Desired
	// unsaved holds the components that are only in memory, by hash, and dirty says the same of desired.
	unsaved map[string][]byte
	dirty   bool
}

// Open opens the cache in a directory, which is made if it is missing. Damaged files are dropped. Close it when done.
// Every state is decoded with validate.
func Open(dir string, validate func(*desired.State, *desired.Validator)) (*Cache, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.New(errs.Internal, "cannot make cache directory: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot open cache: %w", err)
	}
	c := &Cache{root: root, validate: validate, have: make(map[string]bool), unsaved: make(map[string][]byte)}
	if err := c.load(); err != nil {
		return nil, errors.Join(errs.New(errs.Internal, "cannot load cache: %w", err), root.Close())
	}
	return c, nil
}

// Close releases the directory.
func (c *Cache) Close() error { return c.root.Close() }

// Read returns the desired state in a cache directory that another process may be using; it changes nothing.
// The result is nil if no complete state exists.
func Read(dir string, validate func(*desired.State, *desired.Validator)) (*desired.State, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, errs.New(errs.NotFound, "cannot open cache: %w", err)
	}
	defer root.Close()
	c := &Cache{root: root, validate: validate, have: make(map[string]bool)}
	data, err := c.read(desiredFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot read cache: %w", err)
	}
	if c.desired = decode(data); c.desired == nil {
		return nil, nil
	}
	for _, ref := range c.desired.Components {
		c.have[string(ref.Hash)] = true // body verifies it
	}
	return c.Load(), nil
}

func (c *Cache) load() error {
	if err := c.root.Mkdir(componentsDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := fs.ReadDir(c.root.FS(), componentsDir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := componentsDir + "/" + e.Name()
		hash, err := hex.DecodeString(e.Name())
		if err == nil && len(hash) == sha256.Size {
			if body, err := c.read(name); err == nil && matches(body, hash) {
				c.have[string(hash)] = true
				continue
			}
		}
		if err := c.root.RemoveAll(name); err != nil {
			return err
		}
	}
	data, err := c.read(desiredFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if d := decode(data); d != nil && len(c.missing(d)) == 0 {
		c.desired = d
	}
	return nil
}

// decode returns nil if the file is corrupt.
func decode(data []byte) *agentv1.Desired {
	if len(data) < sha256.Size {
		return nil
	}
	body, sum := data[:len(data)-sha256.Size], data[len(data)-sha256.Size:]
	d := &agentv1.Desired{}
	if !matches(body, sum) || proto.Unmarshal(body, d) != nil || desired.Check(d) != nil {
		return nil
	}
	return d
}

func matches(body, hash []byte) bool {
	sum := sha256.Sum256(body)
	return bytes.Equal(sum[:], hash)
}

// Have returns the hashes of all components in the cache, in no particular order.
func (c *Cache) Have() [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	hashes := make([][]byte, 0, len(c.have))
	for h := range c.have {
		hashes = append(hashes, []byte(h))
	}
	return hashes
}

// Missing returns the hashes of the components of d that are not in the cache, each once, in the order of d.
func (c *Cache) Missing(d *agentv1.Desired) [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.missing(d)
}

func (c *Cache) missing(d *agentv1.Desired) [][]byte {
	var missing [][]byte
	seen := make(map[string]bool)
	for _, ref := range d.Components {
		if h := string(ref.Hash); !c.have[h] && !seen[h] {
			seen[h] = true
			missing = append(missing, ref.Hash)
		}
	}
	return missing
}

// Put stores a component. A body that does not have the hash, or is too large, is refused with errs.Invalid.
func (c *Cache) Put(hash, body []byte) error {
	if len(body) > desired.MaxComponent {
		return errs.New(errs.Invalid, "cannot store component: %d bytes, more than %d", len(body), desired.MaxComponent)
	}
	if !matches(body, hash) {
		return errs.New(errs.Invalid, "cannot store component: its content does not have the hash %x", hash)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.have[string(hash)] {
		return nil
	}
	if err := c.write(componentPath(string(hash)), body); full(err) {
		c.unsaved[string(hash)] = body
	} else if err != nil {
		return errs.New(errs.Internal, "cannot store component: %w", err)
	}
	c.have[string(hash)] = true
	return nil
}

func componentPath(hash string) string { return componentsDir + "/" + hex.EncodeToString([]byte(hash)) }

func (c *Cache) write(name string, content []byte) error {
	return host.WriteFile(c.root, name, content, host.Attributes{Mode: 0o600})
}

func full(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Commit makes d the desired state that Load returns, and drops all components that it does not name.
// All its components must be stored and valid, so an unusable state never replaces a usable one.
func (c *Cache) Commit(d *agentv1.Desired) (*desired.State, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state, err := desired.Decode(d, c.body, c.validate)
	if err != nil {
		return nil, err
	}
	err = c.save(d)
	if err != nil && !full(err) {
		return nil, errs.New(errs.Internal, "cannot store desired state: %w", err)
	}
	outdated := !bytes.Equal(c.desired.GetHash(), d.Hash)
	c.desired, c.dirty = d, err != nil
	if c.dirty && outdated {
		// After a restart, the agent would take the machine back to the state on disk.
		if err := c.root.Remove(desiredFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, errs.New(errs.Internal, "cannot drop outdated desired state: %w", err)
		}
	}
	return state, c.prune()
}

// Flush writes the desired state if the disk had no room for it before. A disk that is still full is not an error.
func (c *Cache) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.dirty || c.desired == nil {
		return nil
	}
	err := c.save(c.desired)
	if c.dirty = err != nil; full(err) {
		return nil
	}
	return err
}

// save writes the components of d that are only in memory, and then d.
func (c *Cache) save(d *agentv1.Desired) error {
	for _, ref := range d.Components {
		hash := string(ref.Hash)
		if body, ok := c.unsaved[hash]; ok {
			if err := c.write(componentPath(hash), body); err != nil {
				return err
			}
			delete(c.unsaved, hash)
		}
	}
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(d)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(body)
	return c.write(desiredFile, append(body, sum[:]...))
}

// prune drops the components that the desired state does not name.
func (c *Cache) prune() error {
	keep := make(map[string]bool, len(c.desired.Components))
	for _, ref := range c.desired.Components {
		keep[string(ref.Hash)] = true
	}
	for h := range c.have {
		if keep[h] {
			continue
		}
		if err := c.root.Remove(componentPath(h)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return errs.New(errs.Internal, "cannot drop component: %w", err)
		}
		delete(c.have, h)
		delete(c.unsaved, h)
	}
	return nil
}

// Load returns the desired state that was committed last, or nil if no complete one exists.
func (c *Cache) Load() *desired.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.desired == nil {
		return nil
	}
	state, err := desired.Decode(c.desired, c.body, c.validate)
	if err != nil {
		// Written by an agent of another version, or damaged since it was opened: the server sends it again.
		c.desired = nil
		return nil
	}
	return state
}

// body reads a component, and forgets it if it is corrupt.
func (c *Cache) body(hash []byte) ([]byte, bool) {
	if !c.have[string(hash)] {
		return nil, false
	}
	if body, ok := c.unsaved[string(hash)]; ok {
		return body, true
	}
	body, err := c.read(componentPath(string(hash)))
	if err != nil || !matches(body, hash) {
		delete(c.have, string(hash))
		return nil, false
	}
	return body, true
}

func (c *Cache) read(name string) ([]byte, error) {
	data, err := host.Host{Root: c.root.Name()}.ReadFile(name)
	if err == nil && len(data) > maxFile {
		err = fmt.Errorf("cannot read %s: larger than %d bytes", name, maxFile)
	}
	return data, err
}
