package fetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// partialDownload is a download that can be resumed. The URL and the server's validator (its ETag) are stored in a file next to it. A
// download from another server resumes without a validator, which is safe because the hash is checked at the end.
//
// Errors of kind Denied include a wrong hash, and Exhausted means that the file is larger than max.
type partialDownload struct {
	client        *Client
	root          *os.Root
	validatorFile string
	file          *os.File
	hash          hash.Hash
	sum           []byte
	max           int64
}

// fetchFrom fetches the missing bytes from one URL. If bytes from different sources do not match the hash, it starts over once.
func (p *partialDownload) fetchFrom(ctx context.Context, u string) error {
	have, err := p.size()
	if err != nil {
		return err
	}
	if have > p.max {
		have = 0
	}
	err = p.resume(ctx, u, have)
	if have > 0 && errs.Is(err, errs.Denied) {
		err = p.resume(ctx, u, 0)
	}
	// The bytes are wrong or too many, so do not resume from them. After other errors they are kept for the next attempt.
	if errs.Is(err, errs.Denied) || errs.Is(err, errs.Exhausted) {
		err = errors.Join(err, p.file.Truncate(0))
	}
	return err
}

func (p *partialDownload) size() (int64, error) {
	info, err := p.file.Stat()
	if err != nil {
		return 0, err
	}
	if !info.Mode().IsRegular() {
		return 0, fmt.Errorf("%s is not a regular file", info.Name())
	}
	return info.Size(), nil
}

// resume downloads u from offset onwards, and verifies the whole file. It starts over if the server sends the whole content.
func (p *partialDownload) resume(ctx context.Context, u string, offset int64) error {
	// The file may be complete if the agent died before installing it.
	if offset > 0 && p.verify() == nil {
		return nil
	}
	validator, err := p.validator(u)
	if err != nil {
		return err
	}
	err = p.client.transfer(ctx, u, offset, validator, func(resp *http.Response) error {
		startsAtOffset := strings.HasPrefix(resp.Header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset))
		switch {
		case resp.StatusCode == http.StatusRequestedRangeNotSatisfiable && offset > 0:
			return errs.New(errs.Denied, "the server has fewer bytes than were fetched")
		// The server resumes at the requested offset.
		case resp.StatusCode == http.StatusPartialContent && offset > 0 && startsAtOffset:
		case resp.StatusCode == http.StatusOK:
			offset = 0
		default:
			return statusError(resp)
		}
		if err := p.file.Truncate(offset); err != nil {
			return err
		}
		if _, err := p.file.Seek(offset, io.SeekStart); err != nil {
			return err
		}
		// A weak validator does not promise the same bytes (RFC 9110, section 13.1.5).
		tag := resp.Header.Get("ETag")
		if strings.HasPrefix(tag, "W/") || len(tag) > maxValidator {
			tag = ""
		}
		if err := p.root.WriteFile(p.validatorFile, []byte(u+"\n"+tag), 0o600); err != nil {
			return err
		}
		return copyLimited(p.file, resp.Body, p.max-offset)
	})
	if err != nil {
		return err
	}
	return p.verify()
}

// validator returns the ETag of the partial content if it came from u.
func (p *partialDownload) validator(u string) (string, error) {
	content, err := p.root.ReadFile(p.validatorFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	if from, tag, ok := strings.Cut(string(content), "\n"); ok && from == u {
		return tag, nil
	}
	return "", nil
}

func (p *partialDownload) verify() error {
	if _, err := p.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	p.hash.Reset()
	if _, err := io.Copy(p.hash, p.file); err != nil {
		return err
	}
	if got := p.hash.Sum(nil); !bytes.Equal(got, p.sum) {
		return digestError(got, p.sum)
	}
	return nil
}
