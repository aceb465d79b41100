package providertest

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// The cases of providers that bake images. They need Controls.PowerOff.
const (
	ImageLife      Case = "ImageLife"
	ImageIsolation Case = "ImageIsolation"
	ImageFaults    Case = "ImageFaults"
)

// The provider's calls that create and delete an image.
const (
	CaptureOp     Op = "capture"
	DeleteImageOp Op = "delete-image"
)

// Images returns the cases of providers that bake images.
func Images() []Case { return []Case{ImageLife, ImageIsolation, ImageFaults} }

const imageKey = "0123456789abcdef0123456789abcdef"

func asImager(t *testing.T, p provider.Provider) provider.Imager {
	t.Helper()
	i, ok := p.(provider.Imager)
	if !ok {
		t.Fatal("the provider is not an Imager, and Config.Without does not say why")
	}
	return i
}

// launchImageSource launches a machine from which an image will be captured, and returns it with the request for that capture.
func (r *run) launchImageSource(t *testing.T, p provider.Provider) (provider.Instance, provider.Capture) {
	t.Helper()
	request, w := r.request(t, p), r.wish(t, p, 1)
	w.Bakes = true
	request.Request.Choice, request.Request.ForImage = r.resolve(t, p, w)[0], true
	i := r.launch(t, p, request)
	r.awaitList(t, p, "the machine runs", func(all map[string]provider.Instance) bool { return all[i.MachineID].State == provider.Running })
	return i, provider.Capture{MachineID: i.MachineID, ProviderID: i.ProviderID, Key: imageKey, Labels: map[string]string{"team": "suite"}}
}

// retry repeats a call until it succeeds. It tolerates Held errors, which mean "try again later", and also Unknown errors if faults are
// being injected.
func (r *run) retry(t *testing.T, what string, faulty bool, call func() error) {
	t.Helper()
	r.eventually(t, what+" succeeds", func() (bool, any) {
		err := call()
		retryLater := provider.KindOf(err) == provider.Held && provider.AfterOf(err) > 0
		injected := faulty && provider.KindOf(err) == provider.Unknown
		if err != nil && !retryLater && !injected {
			t.Fatalf("%s: %v (%s, again after %s)", what, err, provider.KindOf(err), provider.AfterOf(err))
		}
		return err == nil, err
	})
}

func (r *run) capture(t *testing.T, p provider.Provider, request provider.Capture) (image *provisionrv1.BakedImage) {
	t.Helper()
	r.retry(t, "Capture", false, func() (err error) {
		image, err = asImager(t, p).Capture(t.Context(), request)
		return err
	})
	return image
}

// awaitOnlyImage waits until want is the cluster's only image, or until it has no image if want is nil.
func (r *run) awaitOnlyImage(t *testing.T, p provider.Provider, want *provisionrv1.BakedImage) {
	t.Helper()
	r.eventually(t, fmt.Sprintf("the images are {%v}", want), func() (bool, any) {
		all, err := asImager(t, p).Images(t.Context())
		if err != nil {
			t.Fatalf("Images: %v", err)
		}
		if len(all) == 0 {
			return want == nil, all
		}
		return len(all) == 1 && proto.Equal(all[0], want), all
	})
	if want == nil && r.Cloud.Stored != nil {
		r.eventually(t, "the cloud has no image or snapshot left", func() (bool, any) { return r.Cloud.Stored() == 0, r.Cloud.Stored() })
	}
}

func (r *run) deleteImage(t *testing.T, p provider.Provider, id string) {
	t.Helper()
	for range 2 {
		r.retry(t, "DeleteImage", false, func() error { return asImager(t, p).DeleteImage(t.Context(), id) })
	}
	r.awaitOnlyImage(t, p, nil)
}

// imageLife captures an image, boots a machine from it after the source machine is gone, and deletes the image.
// Safeguard: A baked image stays until it is deleted on request.
func (r *run) imageLife(t *testing.T, p provider.Provider) {
	source, request := r.launchImageSource(t, p)
	_, err := asImager(t, p).Capture(t.Context(), request)
	wantErrorKind(t, "Capture of a machine that runs", err, provider.Held)
	for machine, kind := range map[string]provider.ErrorKind{"": provider.Invalid, "m-" + random(16): provider.Held} {
		_, err = asImager(t, p).Capture(t.Context(), provider.Capture{MachineID: machine, ProviderID: source.ProviderID, Key: imageKey})
		wantErrorKind(t, fmt.Sprintf("Capture of the absent machine %q", machine), err, kind)
	}
	r.awaitOnlyImage(t, p, nil)
	r.Cloud.PowerOff(t, r.cluster, source.MachineID)
	image := r.capture(t, p, request)
	age := time.Since(image.GetCreated().AsTime()).Abs()
	if image.GetId() == "" || image.GetKey() != imageKey || image.GetMachine() != source.MachineID || !image.GetReady() || age > time.Hour {
		t.Errorf("got image %v, want a new one of %v", image, request)
	}
	r.terminate(t, p, source)
	if again := r.capture(t, r.New(t, r.cluster), request); !proto.Equal(again, image) {
		t.Errorf("a second Capture returned %v, want %v", again, image)
	}
	r.awaitOnlyImage(t, p, image)

	launch, wish := r.request(t, p), provider.WithImage(r.wish(t, p, 1), image.GetId())
	r.eventually(t, "the image is offered", func() (bool, any) {
		offer, err := p.Resolve(t.Context(), wish)
		if err == nil {
			launch.Request.Choice = offer.GetChoices()[0]
		}
		return err == nil, err
	})
	if got := launch.Request.GetChoice().GetImage(); got != image.GetId() {
		t.Fatalf("the choice has image %s, want %s", got, image.GetId())
	}
	i := r.launch(t, p, launch)
	r.awaitOnly(t, p, i)
	if r.Cloud.Sent != nil && r.Cloud.Sent(t, i.MachineID).GetImage() != image.GetId() {
		t.Errorf("the cloud got %v, want image %s", r.Cloud.Sent(t, i.MachineID), image.GetId())
	}
	r.terminate(t, p, i)

	r.deleteImage(t, p, image.GetId())
	r.eventually(t, "the deleted image is not offered", func() (bool, any) {
		_, err := p.Resolve(t.Context(), wish)
		return provider.KindOf(err) == provider.Invalid, err
	})
	late := r.request(t, p)
	late.Request.Choice = launch.Request.GetChoice()
	_, err = p.Launch(t.Context(), late)
	wantErrorKind(t, "a launch from a deleted image", err, provider.Invalid)
	r.terminate(t, p, provider.Instance{MachineID: late.Request.GetMachineId()})
}

// imageIsolation checks that a baked image can be selected only by its ID, and listed or deleted only by its own cluster.
// Safeguard: Only images that are tagged as this cluster's are deleted.
func (r *run) imageIsolation(t *testing.T, p provider.Provider) {
	base := r.resolve(t, p, r.wish(t, p, 1))[0].GetImage()
	source, request := r.launchImageSource(t, p)
	r.Cloud.PowerOff(t, r.cluster, source.MachineID)
	image := r.capture(t, p, request)
	r.terminate(t, p, source)

	fresh := r.New(t, r.cluster)
	for _, selector := range []*provisionrv1.Image{r.Wish.GetImage(), {Name: "*"}, {Name: provider.ImageName(source.MachineID)}} {
		w := r.wish(t, fresh, 1)
		w.Image = selector
		if offer, err := fresh.Resolve(t.Context(), w); err == nil && offer.GetChoices()[0].GetImage() == image.GetId() {
			t.Errorf("the selector {%v} resolves to the baked image", selector)
		}
	}
	wantErrorKind(t, "DeleteImage of the base image", asImager(t, p).DeleteImage(t.Context(), base), provider.Invalid)
	other := asImager(t, r.New(t, r.cluster+"x"))
	if all, err := other.Images(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("another cluster sees %v, %v; want no images", all, err)
	}
	// The call may also succeed without effect: if each cluster has its own image store, the image is simply absent there.
	if err := other.DeleteImage(t.Context(), image.GetId()); err != nil {
		wantErrorKind(t, "DeleteImage by another cluster", err, provider.Invalid)
	}
	r.awaitOnlyImage(t, fresh, image)
	r.deleteImage(t, p, image.GetId())
}

// imageFaults makes and deletes images while calls fail at random, and the responses to changes are lost.
// Safeguard: A failed call does not lose track of a baked image.
func (r *run) imageFaults(t *testing.T, p provider.Provider) {
	for seed := range uint64(3) {
		rng := rand.New(rand.NewPCG(seed, 0))
		faulty := func(what string, op Op, call func() error) {
			r.Cloud.LoseResponse(t, op)
			r.retry(t, fmt.Sprint(what, " with seed ", seed), true, func() error {
				r.Cloud.Fail(t, rng.IntN(6), 1)
				defer r.Cloud.Fail(t, 0, 0)
				return call()
			})
		}
		source, request := r.launchImageSource(t, p)
		r.Cloud.PowerOff(t, r.cluster, source.MachineID)
		var image *provisionrv1.BakedImage
		faulty("Capture", CaptureOp, func() (err error) {
			image, err = asImager(t, p).Capture(t.Context(), request)
			return err
		})
		r.terminate(t, p, source)
		r.awaitOnlyImage(t, r.New(t, r.cluster), image)
		faulty("DeleteImage", DeleteImageOp, func() error { return asImager(t, p).DeleteImage(t.Context(), image.GetId()) })
		r.awaitOnlyImage(t, p, nil)
	}
}
