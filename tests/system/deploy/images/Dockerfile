# Stand-ins for the images of Docker Hub, with the same users, paths and commands. See test_compose.py.
ARG BASE

FROM $BASE AS nginx
RUN rm /etc/nginx/sites-enabled/default && ln -sf /dev/stderr /var/log/nginx/error.log
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]

FROM $BASE AS prometheus
RUN install --directory --owner nobody /prometheus
USER nobody
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]

# An emulated processor would compile for a day.
FROM $BASE AS rust
COPY grapevine /opt/
RUN cd /usr/local/bin \
    && echo 'mkdir -p target/production && ln -sf /opt/grapevine target/production/' >cargo \
    && echo 'cp "$3" "$2"' >strip \
    && echo 'test -f "$1"' >python3 \
    && touch apt-get \
    && chmod +x *
