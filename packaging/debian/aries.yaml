# The service applies this file when you save it. `sudo aries check` validates it.
# Write secrets as ${NAME}, and put their values into /etc/aries/environment.
# The manual is in /usr/share/doc/aries/docs.

listeners:
  - http: "[::]:80"
  # HTTPS, with certificates from Let's Encrypt:
  # - http: '[::]:443'
  #   tls:
  #     acme: { domains: [shop.example], email: admin@shop.example }

routes:
  # Your servers:
  # - path: /*
  #   upstreams: [http://10.0.0.1:8080, http://10.0.0.2:8080]
  #   health: { path: /ready }
  - path: /*
    respond: { status: 200, body: "Aries is running. Edit /etc/aries/aries.yaml.\n" }

# The service can write only to /var/lib/aries and /var/log/aries.
store: sqlite:/var/lib/aries/aries.db
jobs: { output: /var/lib/aries/jobs }
accessLog: { file: /var/log/aries/access.log }
