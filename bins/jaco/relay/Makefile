# Builds the programs that `jaco` embeds. With the compilers of Debian 12 (gcc and
# gcc-aarch64-linux-gnu), `make -B` reproduces the committed files byte for byte.
FLAGS = -Os -Wall -Wextra -Werror -ffreestanding -nostdlib -static -no-pie -fno-pie -s -fno-ident \
	-mgeneral-regs-only -fno-stack-protector -fno-asynchronous-unwind-tables -fno-unwind-tables \
	-Wl,--build-id=none,-z,noseparate-code,-z,norelro

all: generated/x86_64 generated/aarch64

generated/%: relay.c Makefile
	$*-linux-gnu-gcc $(FLAGS) -o $@ $<
