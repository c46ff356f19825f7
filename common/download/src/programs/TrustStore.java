import java.io.BufferedInputStream;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.OutputStream;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;

/** Converts the system's CA certificates for Maven. Conda's Java trusts only its own list. */
public class TrustStore {
    public static void main(String[] files) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        CertificateFactory factory = CertificateFactory.getInstance("X.509");
        for (Certificate certificate : factory.generateCertificates(new BufferedInputStream(new FileInputStream(files[0])))) {
            store.setCertificateEntry("ca" + store.size(), certificate);
        }
        try (OutputStream output = new FileOutputStream(files[1])) {
            store.store(output, new char[0]);
        }
    }
}
