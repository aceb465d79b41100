// Preloaded into QEMU, this makes its NVMe controllers identify themselves as EBS volumes. QEMU has an option for the serial number, but
// none for the vendor, the model or the vendor's own data, where EBS puts the name of the attachment.
//
// QEMU copies the first 20 characters of the option "serial" to the controller's Identify data. It then prints the whole option into the
// subsystem's name in the same structure (hw/nvme/ctrl.c), and that call shows where the structure is. So with
// serial=vol0123456789abcdef0/dev/sdf, the guest sees the volume vol-0123456789abcdef0, attached as /dev/sdf.
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

// These are the fields' offsets and sizes (NVM Express Base Specification, and ebsnvme-id of amazon-ec2-utils).
enum { VENDOR = 0, SERIAL = 4, SERIAL_SIZE = 20, MODEL = 24, MODEL_SIZE = 40, SUBSYSTEM = 768, DEVICE = 3072, DEVICE_SIZE = 32 };

static void pad(char *field, size_t size, const char *text) {
	memset(field, ' ', size);
	memcpy(field, text, strnlen(text, size));
}

// Debian builds QEMU with _FORTIFY_SOURCE, so this is its snprintf.
int __snprintf_chk(char *to, size_t size, [[maybe_unused]] int flag, [[maybe_unused]] size_t room, const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	int length = vsnprintf(to, size, format, arguments);
	va_end(arguments);
	if (strcmp(format, "nqn.2019-08.org.qemu:%s") != 0) {
		return length;
	}
	char *identify = to - SUBSYSTEM, *serial = strchr(to, ':') + 1;
	if (strlen(serial) > SERIAL_SIZE && memcmp(identify + SERIAL, serial, SERIAL_SIZE) == 0) {
		memcpy(identify + VENDOR, "\x0f\x1d", 2);
		pad(identify + MODEL, MODEL_SIZE, "Amazon Elastic Block Store");
		pad(identify + DEVICE, DEVICE_SIZE, serial + SERIAL_SIZE);
	}
	return length;
}
