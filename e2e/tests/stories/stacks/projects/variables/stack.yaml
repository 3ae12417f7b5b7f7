services:
  app:
    image: registry.example.com/${COMPOSE_PROJECT_NAME}
    env_file:
      - first.env
      - {path: second.env}
      - {path: raw.env, format: raw}
      - {path: missing.env, required: false}
    environment: [OWN=wins, SET, FILLED]
    label_file: app.labels
    labels:
      own: wins
      plain: $SET.$DERIVED/${HOME}
      default: ${UNSET:-a}${EMPTY:-b}${EMPTY-c}${UNSET-d}${SET:-e}
      alternative: ${UNSET:+a}${EMPTY:+b}${EMPTY+c}${SET:+d}
      required: ${SET:?missing}${EMPTY?missing}
      nested: ${UNSET:-${OTHER:-${SET}}} ${SET:-${UNSET:?never evaluated}}
      braces: ${UNSET:-{a}b} {{.Task.Slot}}
      literal: $$SET $${SET} $$$SET $1 5$ $
  metrics: {image: registry.example.com/metrics, profiles: [metrics]}
  debug: {image: registry.example.com/debug, profiles: [debug], env_file: missing.env}
