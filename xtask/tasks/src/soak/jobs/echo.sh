#!/bin/sh
# Notes its order in the ledger. Then it returns its configuration, fails or hangs.
config=$(cat)
field() { printf '%s\n' "$config" | grep -o "\"$1\": *\"\?[^\",}]*" | sed 's/^[^:]*: *"\?//'; }
order=$(field order) && ledger=$(field ledger) || exit 2
echo "$order $DOYEN_JOB ${DOYEN_JOB_ATTEMPT:-1}" >> "$ledger" || exit 2
echo "order $order."
case $1 in
    echo) printf '%s\n' "$config" >&3 ;;
    fail) exit 1 ;;
    hang) exec sleep 900 ;;
esac
