# A web application with static files and HTTPS.
listeners:
  - http: "[::]:80"
  - { http: "[::]:443", tls: { certificates: [{ cert: shop.pem, key: shop.key }] } }
routes:
  - { scheme: http, path: /*, redirect: "https://{host}/*", anyHost: true }
  - path: /*
    tryFiles: ./public
    upstreams: [http://10.0.0.1:3000, http://10.0.0.2:3000]
    compress: {}
    cookieFlags: { "*": { secure: true } }
