package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// completeSuffix ends the name of the volume that marks an uploaded image as complete.
	completeSuffix = ".complete"
	// maxImage bounds an image's file, in bytes.
	maxImage = 64 * gib
)

var uploadedImage = regexp.MustCompile("^" + imagePrefix + "[0-9a-f]{64}$")

// findImage returns the name of the volume that the requested machines boot from. An image with a URL is uploaded only at launch.
func (s *session) findImage(w *provisionrv1.Wish, domains []*domain) (string, error) {
	image := w.GetImage()
	var pattern *regexp.Regexp
	wanted := cmp.Or(image.GetId(), image.GetName())
	switch {
	case image.GetUrl() != "":
		return imagePrefix + image.GetSha256(), nil
	case uploadedImage.MatchString(image.GetId()):
		return image.GetId(), nil
	case wanted != "":
		pattern = provider.Glob(wanted)
	default:
		// Most vendors name their files like this: debian-12-genericcloud-amd64.qcow2, Rocky-9-GenericCloud.x86_64.qcow2.
		prefix := w.GetOs().GetDistribution() + "-" + w.GetOs().GetRelease()
		wanted, pattern = prefix+"*", regexp.MustCompile("(?i)^"+regexp.QuoteMeta(prefix)+"[-._]")
	}
	if err := s.refresh(); err != nil {
		return "", err
	}
	names, err := s.volumes()
	if err != nil {
		return "", err
	}
	// Never use a disk as an image: it contains a machine's data, and would change while it backs other disks.
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, ownPrefix) || s.domainUsing(domains, name) != nil
	})
	slices.Sort(names)
	for _, name := range slices.Backward(names) {
		if pattern.MatchString(name) {
			return name, nil
		}
	}
	return "", invalid("storage pool %s has no volume %q that is not a domain's disk%s; set image.url and image.sha256, "+
		"or copy a cloud image to %s", s.storage, wanted, provider.Suggest(wanted, names), s.dir)
}

// image returns the image of a launch, after uploading it if needed.
func (s *session) image(ctx context.Context, r *provisionrv1.LaunchRequest) (volume, error) {
	name := r.GetChoice().GetImage()
	if uploadedImage.MatchString(name) {
		if err := s.ensureUploaded(ctx, name, r.GetImage()); err != nil {
			return volume{}, err
		}
	}
	length, err := s.length(name)
	if hasCode(err, libvirt.ErrNoStorageVol) {
		return volume{}, invalid("storage pool %s no longer has the image %s", s.storage, name)
	} else if err != nil {
		return volume{}, err
	}
	head, err := s.download(ctx, name, 0, headerLength)
	if err != nil {
		return volume{}, err
	}
	if uint64(len(head)) < min(length, headerLength) {
		return volume{}, io.ErrUnexpectedEOF
	}
	image, err := parseImage(name, head, length)
	if err != nil {
		return volume{}, invalid("cannot boot from %s: %w", name, err)
	}
	return image, nil
}

// ensureUploaded downloads the image from its source and uploads it to the storage pool, unless a complete copy is there.
func (s *session) ensureUploaded(ctx context.Context, name string, source *provisionrv1.Image) error {
	unlock, err := s.locks.Lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	names, err := s.volumes()
	complete := slices.Contains(names, name) && slices.Contains(names, name+completeSuffix)
	if err != nil || complete {
		return err
	}
	if name != imagePrefix+source.GetSha256() {
		return invalid("storage pool %s lacks the image %s: set image.url and image.sha256", s.storage, name)
	}
	// Somebody may have deleted the image and left its completion marker.
	if err := s.delete(ctx, name+completeSuffix); err != nil {
		return err
	}
	if err := os.MkdirAll(s.CacheDir, 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(s.CacheDir, "image")
	if err != nil {
		return err
	}
	defer file.Close()
	if err := os.Remove(file.Name()); err != nil { // Unlink it at once, so that a crash leaves no file behind.
		return err
	}
	s.Logger.Info("fetching an image", "sha256", source.GetSha256())
	content, err := fetch(ctx, source, file)
	if err == nil {
		err = s.upload(ctx, name, content)
	}
	if err != nil {
		return err
	}
	return s.create(volume{name + completeSuffix, raw, 1}, nil)
}

// fetch copies an image to file and returns its content, after checking that the hash matches and that the image is safe to boot.
func fetch(ctx context.Context, source *provisionrv1.Image, file *os.File) (*io.SectionReader, error) {
	in, err := openSource(ctx, source.GetUrl())
	if err != nil {
		return nil, err
	}
	defer in.Close()
	sum := sha256.New()
	length, err := io.Copy(io.MultiWriter(file, sum), io.LimitReader(in, maxImage))
	if err != nil {
		return nil, errorf(provider.Unknown, "cannot fetch the image: %w", err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != source.GetSha256() {
		return nil, invalid("the content of image.url does not have the hash image.sha256: has a newer image replaced it?")
	}
	head, err := io.ReadAll(io.NewSectionReader(file, 0, headerLength))
	if err != nil {
		return nil, err
	}
	if _, err := parseImage("", head, uint64(length)); err != nil {
		return nil, invalid("cannot boot from image.url: %w", err)
	}
	return io.NewSectionReader(file, 0, length), nil
}

// openSource opens an image's absolute path or HTTP URL. Its errors never quote the URL, which may contain a password.
func openSource(ctx context.Context, address string) (io.ReadCloser, error) {
	if strings.HasPrefix(address, "/") {
		if info, err := os.Stat(address); err != nil || !info.Mode().IsRegular() {
			return nil, invalid("image.url is no file on this server: put it on all servers, or use an http URL")
		}
		return os.Open(address)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, invalid("image.url is not a valid URL")
	}
	response, err := http.DefaultClient.Do(request)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	if err != nil {
		return nil, errorf(provider.Unknown, "cannot fetch the image: %w", err)
	}
	kind := provider.Unknown
	switch response.StatusCode {
	case http.StatusOK:
		return response.Body, nil
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusGone:
		kind = provider.Invalid
	}
	response.Body.Close()
	return nil, errorf(kind, "cannot fetch image.url: the server answers %s", response.Status)
}
