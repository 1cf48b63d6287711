// Client settings for the environment's LOGIN, which says how the user authenticates. Without it,
// there are none.
const fs = require("fs");

const login = JSON.parse(process.env.LOGIN ?? "null");

function sasl() {
  if (!login.mechanism) return undefined;
  if (login.mechanism === "OAUTHBEARER") {
    return { mechanism: "oauthbearer", oauthBearerProvider: async () => ({ value: login.token }) };
  }
  const mechanism = login.mechanism.toLowerCase();
  return { mechanism, username: login.user, password: login.password };
}

const read = (file) => file && fs.readFileSync(file);

module.exports = login && {
  ssl: { ca: [read(login.ca)], cert: read(login.certificate), key: read(login.key) },
  sasl: sasl(),
};
