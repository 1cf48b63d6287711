#!/usr/bin/env bash
# The command of Ottla as a member of a group: member BOOTSTRAP TOPIC GROUP
exec "$OTTLA" consume "$3" --group "$4" --from-beginning --bootstrap "$2"
