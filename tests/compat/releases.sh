# shellcheck shell=bash
# Sets `folder` to the folder of the releases, and `releases` to the script's remaining arguments, or else to those
# that have a program.
folder=${OTTLA_RELEASES:?the folder of the released versions}
releases=("$@")
[ $# -gt 0 ] || for packed in "$folder"/*/ottla.zst; do
    [ -f "$packed" ] || { echo "there are no released versions in $folder" >&2; exit 2; }
    releases+=("$(basename "$(dirname "$packed")")")
done
