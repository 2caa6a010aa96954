# shellcheck shell=sh
# Fills the disks of the daemon's state and of the volumes, without writing to their images.
number=0
for disk in state volumes; do
    # Never the disk of the machine itself.
    mountpoint -q $disk
    for size in 4G 256M 16M 1M 64K 4K; do
        while number=$((number + 1)) && fallocate -l $size $disk/filler$number; do :; done
    done
done
