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

// The calls that begin an image and that delete one.
const (
	CaptureOp     Op = "capture"
	DeleteImageOp Op = "delete-image"
)

// Images are the cases of providers that bake images.
func Images() []Case { return []Case{ImageLife, ImageIsolation, ImageFaults} }

const imageKey = "0123456789abcdef0123456789abcdef"

func imager(t *testing.T, p provider.Provider) provider.Imager {
	t.Helper()
	i, ok := p.(provider.Imager)
	if !ok {
		t.Fatal("the provider is no Imager, and Config.Without does not say why")
	}
	return i
}

// baker launches a machine to make an image of, and returns the request for that image.
func (r *run) baker(t *testing.T, p provider.Provider) (provider.Instance, provider.Capture) {
	t.Helper()
	request, w := r.request(t, p), r.wish(t, p, 1)
	w.Bakes = true
	request.Request.Choice, request.Request.ForImage = r.resolve(t, p, w)[0], true
	i := r.launch(t, p, request)
	r.until(t, p, "the machine runs", func(all map[string]provider.Instance) bool { return all[i.MachineID].State == provider.Running })
	return i, provider.Capture{MachineID: i.MachineID, ProviderID: i.ProviderID, Key: imageKey, Labels: map[string]string{"team": "suite"}}
}

// insist repeats a call until it succeeds. It may be Held and, if the cloud is faulty, Unknown.
func (r *run) insist(t *testing.T, what string, faulty bool, call func() error) {
	t.Helper()
	r.eventually(t, what+" succeeds", func() (bool, any) {
		err := call()
		waits := provider.KindOf(err) == provider.Held && provider.AfterOf(err) > 0
		if err != nil && !waits && (!faulty || provider.KindOf(err) != provider.Unknown) {
			t.Fatalf("%s: %v (%s, again after %s)", what, err, provider.KindOf(err), provider.AfterOf(err))
		}
		return err == nil, err
	})
}

func (r *run) capture(t *testing.T, p provider.Provider, request provider.Capture) (image *provisionrv1.BakedImage) {
	t.Helper()
	r.insist(t, "Capture", false, func() (err error) {
		image, err = imager(t, p).Capture(t.Context(), request)
		return err
	})
	return image
}

// onlyImage waits until the cluster has this image alone, or none for nil.
func (r *run) onlyImage(t *testing.T, p provider.Provider, want *provisionrv1.BakedImage) {
	t.Helper()
	r.eventually(t, fmt.Sprintf("the images are {%v}", want), func() (bool, any) {
		all, err := imager(t, p).Images(t.Context())
		if err != nil {
			t.Fatalf("Images: %v", err)
		}
		return want == nil && len(all) == 0 || len(all) == 1 && proto.Equal(all[0], want), all
	})
	if want == nil && r.Cloud.Stored != nil {
		r.eventually(t, "the cloud has no image or snapshot left", func() (bool, any) { return r.Cloud.Stored() == 0, r.Cloud.Stored() })
	}
}

func (r *run) deleteImage(t *testing.T, p provider.Provider, id string) {
	t.Helper()
	for range 2 {
		r.insist(t, "DeleteImage", false, func() error { return imager(t, p).DeleteImage(t.Context(), id) })
	}
	r.onlyImage(t, p, nil)
}

// imageLife makes an image, boots a machine from it once the first is gone, and deletes it.
// Safeguard: A baked image stays until it is deleted on request.
func (r *run) imageLife(t *testing.T, p provider.Provider) {
	baker, request := r.baker(t, p)
	_, err := imager(t, p).Capture(t.Context(), request)
	wants(t, "Capture of a machine that runs", err, provider.Held)
	for machine, kind := range map[string]provider.ErrorKind{"": provider.Invalid, "m-" + random(16): provider.Held} {
		_, err = imager(t, p).Capture(t.Context(), provider.Capture{MachineID: machine, ProviderID: baker.ProviderID, Key: imageKey})
		wants(t, fmt.Sprintf("Capture of the absent machine %q", machine), err, kind)
	}
	r.onlyImage(t, p, nil)
	r.Cloud.PowerOff(t, r.cluster, baker.MachineID)
	image := r.capture(t, p, request)
	age := time.Since(image.GetCreated().AsTime()).Abs()
	if image.GetId() == "" || image.GetKey() != imageKey || image.GetMachine() != baker.MachineID || !image.GetReady() || age > time.Hour {
		t.Errorf("got image %v, want a new one of %v", image, request)
	}
	r.terminate(t, p, baker)
	if again := r.capture(t, r.New(t, r.cluster), request); !proto.Equal(again, image) {
		t.Errorf("a second Capture returned %v, want %v", again, image)
	}
	r.onlyImage(t, p, image)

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
	r.only(t, p, i)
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
	wants(t, "a launch from a deleted image", err, provider.Invalid)
	r.terminate(t, p, provider.Instance{MachineID: late.Request.GetMachineId()})
}

// imageIsolation checks that only its ID selects an image, and that only its cluster lists and deletes it.
// Safeguard: Only images that are tagged as this cluster's are deleted.
func (r *run) imageIsolation(t *testing.T, p provider.Provider) {
	base := r.resolve(t, p, r.wish(t, p, 1))[0].GetImage()
	baker, request := r.baker(t, p)
	r.Cloud.PowerOff(t, r.cluster, baker.MachineID)
	image := r.capture(t, p, request)
	r.terminate(t, p, baker)

	fresh := r.New(t, r.cluster)
	for _, selector := range []*provisionrv1.Image{r.Wish.GetImage(), {Name: "*"}, {Name: provider.ImageName(baker.MachineID)}} {
		w := r.wish(t, fresh, 1)
		w.Image = selector
		if offer, err := fresh.Resolve(t.Context(), w); err == nil && offer.GetChoices()[0].GetImage() == image.GetId() {
			t.Errorf("the selector {%v} resolves to the baked image", selector)
		}
	}
	wants(t, "DeleteImage of the base image", imager(t, p).DeleteImage(t.Context(), base), provider.Invalid)
	other := imager(t, r.New(t, r.cluster+"x"))
	if all, err := other.Images(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("another cluster sees %v, %v", all, err)
	}
	// It is absent for a cluster that has a store of its own.
	if err := other.DeleteImage(t.Context(), image.GetId()); err != nil {
		wants(t, "DeleteImage by another cluster", err, provider.Invalid)
	}
	r.onlyImage(t, fresh, image)
	r.deleteImage(t, p, image.GetId())
}

// imageFaults makes and deletes images while calls fail at random, and those that act lose their response.
// Safeguard: A failed call does not lose track of a baked image.
func (r *run) imageFaults(t *testing.T, p provider.Provider) {
	for seed := range uint64(3) {
		dice := rand.New(rand.NewPCG(seed, 0))
		faulty := func(what string, op Op, call func() error) {
			r.Cloud.LoseResponse(t, op)
			r.insist(t, fmt.Sprint(what, " with seed ", seed), true, func() error {
				r.Cloud.Fail(t, dice.IntN(6), 1)
				defer r.Cloud.Fail(t, 0, 0)
				return call()
			})
		}
		baker, request := r.baker(t, p)
		r.Cloud.PowerOff(t, r.cluster, baker.MachineID)
		var image *provisionrv1.BakedImage
		faulty("Capture", CaptureOp, func() (err error) {
			image, err = imager(t, p).Capture(t.Context(), request)
			return err
		})
		r.terminate(t, p, baker)
		r.onlyImage(t, r.New(t, r.cluster), image)
		faulty("DeleteImage", DeleteImageOp, func() error { return imager(t, p).DeleteImage(t.Context(), image.GetId()) })
		r.onlyImage(t, p, nil)
	}
}
