package provider

const (
	// AcceleratorKey is the key in Choice.extra with which a provider of virtual machines may say what runs them.
	AcceleratorKey = "accelerator"
	// Emulation is the accelerator of machines whose processor QEMU emulates. They get more time to boot.
	Emulation = "tcg"
)
