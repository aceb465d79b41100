package image

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider/host/files"
)

// Source is a user's own image.
type Source struct {
	// URL is an http or https URL, or an absolute path.
	URL string
	// SHA256 of the content in lower-case hexadecimal.
	SHA256 string
}

// Fetcher downloads users' images and caches them by their hash.
type Fetcher struct {
	// Dir is the cache directory; it is created.
	Dir string
	// MaxBytes bounds an image. Default: 64 GiB.
	MaxBytes int64
	// Progress receives progress messages. It may be nil.
	Progress func(line string)
}

const (
	defaultMaxBytes = 64 << 30
	// idleTimeout bounds the wait for the next bytes of a download.
	idleTimeout = time.Minute
	// progressStep is how many bytes pass between two lines to Progress.
	progressStep = 64 << 20
)

// qcow2Magic begins every qcow2 file (QEMU, docs/interop/qcow2.txt).
const qcow2Magic = "QFI\xfb"

// Ensure returns the image, downloading and verifying it when needed. An interrupted download is resumed. Permanent errors are
// errs.Invalid, and temporary ones errs.Unavailable.
func (f *Fetcher) Ensure(ctx context.Context, s Source) (Image, error) {
	path := filepath.Join(f.Dir, s.SHA256)
	if _, err := os.Stat(path); err == nil {
		return f.open(ctx, path)
	}
	if err := os.MkdirAll(f.Dir, 0o755); err != nil {
		return Image{}, err
	}
	lock, err := files.Acquire(ctx, path+".lock", func() { f.progress("waiting for another download of the image") })
	if err != nil {
		return Image{}, err
	}
	defer func() { _ = lock.Remove() }() // a leftover lock file is harmless
	if _, err := os.Stat(path); err == nil {
		return f.open(ctx, path)
	}
	part := path + ".part"
	if err := f.fetch(ctx, s, part); err != nil {
		return Image{}, err
	}
	if _, err := f.open(ctx, part); err != nil {
		return Image{}, errors.Join(err, os.Remove(part))
	}
	if err := errors.Join(os.Rename(part, path), files.Sync(f.Dir)); err != nil {
		return Image{}, err
	}
	return f.open(ctx, path)
}

func (f *Fetcher) progress(line string) {
	if f.Progress != nil {
		f.Progress(line)
	}
}

// open inspects an image as either qcow2 or raw. The content is untrusted, so qemu-img must not probe for other formats.
func (f *Fetcher) open(ctx context.Context, path string) (Image, error) {
	file, err := os.Open(path)
	if err != nil {
		return Image{}, err
	}
	defer func() { _ = file.Close() }() // only read
	magic := make([]byte, len(qcow2Magic))
	if _, err := io.ReadFull(file, magic); err != nil {
		return Image{}, errs.New(errs.Invalid, "the image is empty")
	}
	format := "raw"
	if string(magic) == qcow2Magic {
		format = "qcow2"
	}
	return inspect(ctx, path, format)
}

// fetch downloads the source to part and verifies it. A file that is too large or has the wrong hash is removed; an incomplete one is
// kept for resuming.
func (f *Fetcher) fetch(ctx context.Context, s Source, part string) error {
	out, err := os.OpenFile(part, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // synced below
	sum := sha256.New()
	have, err := io.Copy(sum, out)
	if err != nil {
		return err
	}
	in, startOffset, err := f.openSource(ctx, s, have)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // only read
	if startOffset == 0 && have > 0 { // the server does not resume
		sum.Reset()
		if err := out.Truncate(0); err != nil {
			return err
		}
		have = 0
	}
	if err := f.copy(io.MultiWriter(out, sum), in, have); errs.Is(err, errs.Invalid) {
		return errors.Join(err, os.Remove(part))
	} else if err != nil {
		return err
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != s.SHA256 {
		return errors.Join(
			errs.New(errs.Invalid, "the image has the SHA-256 %s, not %s", got, s.SHA256).WithHint("has it been replaced by a newer one?"),
			os.Remove(part),
		)
	}
	return out.Sync()
}

// copy appends in to out, up to a total of MaxBytes.
func (f *Fetcher) copy(out io.Writer, in io.Reader, have int64) error {
	limit := cmp.Or(f.MaxBytes, defaultMaxBytes)
	for have <= limit {
		n, err := io.CopyN(out, in, min(progressStep, limit+1-have))
		have += n
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return errs.New(errs.Unavailable, "the download of the image was interrupted after %d bytes: %w", have, err)
		}
		f.progress(fmt.Sprintf("downloaded %d MiB of the image", have>>20))
	}
	return errs.New(errs.Invalid, "the image has more than %d bytes", limit)
}

// openSource opens the content at offset, or at 0 if the source cannot resume.
func (f *Fetcher) openSource(ctx context.Context, s Source, offset int64) (in io.ReadCloser, startOffset int64, err error) {
	if strings.HasPrefix(s.URL, "/") {
		file, err := os.Open(s.URL)
		if err != nil {
			return nil, 0, errs.New(errs.Invalid, "cannot open the image: %w", err)
		}
		return file, 0, nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL, nil)
	if err != nil {
		cancel(nil)
		// Omit the cause: it quotes the URL, which may hold a password.
		return nil, 0, errs.New(errs.Invalid, "image.url is not a valid URL").WithHint("percent-encode special characters, also in a password")
	}
	if offset > 0 {
		request.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	watchdog := time.AfterFunc(idleTimeout, func() { cancel(errors.New("the server is silent")) })
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		watchdog.Stop()
		cancel(nil)
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // the URL may hold a password
		}
		return nil, 0, errs.New(errs.Unavailable, "cannot download the image: %w", err)
	}
	body := &watchedBody{ReadCloser: response.Body, watchdog: watchdog, cancel: cancel}
	switch response.StatusCode {
	case http.StatusOK:
		return body, 0, nil
	case http.StatusPartialContent:
		var from int64
		if _, err := fmt.Sscanf(response.Header.Get("Content-Range"), "bytes %d-", &from); err == nil && from == offset {
			return body, offset, nil
		}
	case http.StatusRequestedRangeNotSatisfiable: // already complete, if the hash matches
		return io.NopCloser(strings.NewReader("")), offset, body.Close()
	case http.StatusNotFound, http.StatusGone, http.StatusForbidden, http.StatusUnauthorized:
		return nil, 0, errors.Join(errs.New(errs.Invalid, "cannot download the image: the server answers %s", response.Status), body.Close())
	}
	return nil, 0, errors.Join(errs.New(errs.Unavailable, "cannot download the image: the server answers %s", response.Status), body.Close())
}

// watchedBody is a response body that cancels the download if it stalls.
type watchedBody struct {
	io.ReadCloser
	watchdog *time.Timer
	cancel   context.CancelCauseFunc
}

func (w *watchedBody) Read(p []byte) (int, error) {
	n, err := w.ReadCloser.Read(p)
	w.watchdog.Reset(idleTimeout)
	return n, err
}

func (w *watchedBody) Close() error {
	w.watchdog.Stop()
	w.cancel(nil)
	return w.ReadCloser.Close()
}
